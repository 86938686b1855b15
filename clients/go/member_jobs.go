package kelda

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/kelda-io/kelda/clients/go/internal/outputs"
	"github.com/kelda-io/kelda/clients/go/internal/session"
	"github.com/kelda-io/kelda/clients/go/keldav1"
)

var errHandlerExited = errors.New("the handler ended its goroutine")

// result is what a handler has made of a job.
type result struct {
	job *session.Job
	err error
	// isWatched says whether the handler has asked for its StopContext.
	isWatched bool
	outputs   []outputs.Output
}

// invocation is one call of the handler.
type invocation struct {
	job    *session.Job
	signal stopSignal
	span   *spanTemplate
}

// spanTemplate is common to the spans of one topic.
type spanTemplate struct {
	topic, name string
	options     []trace.SpanStartOption
}

// startHandlers starts all jobs that may run, and reports whether there were any.
func (r *memberRun) startHandlers() bool {
	before := r.running
	for job := r.session.Start(); job != nil; job = r.session.Start() {
		call := r.prepare(job)
		r.handlers.Go(func() {
			var records []ConsumedRecord
			for call != nil {
				records = recordsOf(call.job, records)
				call = r.handle(call, records)
			}
		})
	}
	return r.running > before
}

func (r *memberRun) prepare(job *session.Job) *invocation {
	if topic := job.Items[0].Topic(); r.span == nil || r.span.topic != topic {
		r.span = &spanTemplate{topic, "process " + topic, spanOptions(trace.SpanKindConsumer, "process", topic)}
	}
	call := &invocation{job: job, span: r.span}
	job.OnSignal = func(why session.Signal) {
		if why == session.Overdue {
			r.logger.Warn("kelda: a handler has reached the extension limit, so its lease runs out", "record", describeJob(job))
		}
		call.signal.fire(why)
	}
	r.running++
	return call
}

// recordsOf reuses the memory of spare.
func recordsOf(job *session.Job, spare []ConsumedRecord) []ConsumedRecord {
	clear(spare)
	records := slices.Grow(spare[:0], len(job.Items))[:len(job.Items)]
	for i, item := range job.Items {
		records[i] = ConsumedRecord{
			Record:    recordFromProto(item.Record.GetRecord()),
			Topic:     item.Topic(),
			Partition: item.Partition(),
			Offset:    item.Record.GetOffset(),
			Attempt:   max(int(item.Record.GetDeliveryCount()), 1),
			LastCause: item.Record.GetLastCause(),
			Epoch:     job.Epoch,
		}
	}
	return records
}

// handle runs the handler within its span, and returns the next call for this goroutine, or nil.
func (r *memberRun) handle(call *invocation, records []ConsumedRecord) (next *invocation) {
	job := call.job
	ctx, span := r.startSpan(call.span, records)
	call.signal.Context = ctx
	start := time.Now()
	var returned []outputs.Output
	guard(func() (err error) {
		returned, err = r.handler(&call.signal, records)
		return err
	}, func(err error) {
		job.Took = time.Since(start)
		isWatched := call.signal.fire(context.Canceled)
		endSpan(span, err)
		next = r.proceed(result{job, err, isWatched, returned})
	})
	return next
}

// proceed takes a result, and returns the next call, or nil. It does not wait for the loop, which sends all results that it finds.
func (r *memberRun) proceed(ended result) *invocation {
	defer r.wake()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.finish(ended)
	if ended.outputs != nil {
		// The session keeps it, so its memory is not free for the next job.
		ended.job = nil
	}
	r.startCallback()
	if now := time.Now(); ended.err != errHandlerExited && r.client.life.Err() == nil && r.link.isAlive(now) {
		if job := r.session.Continue(ended.job, now); job != nil {
			return r.prepare(job)
		}
	}
	return nil
}

// startSpan starts a span below that of the first record, with links to those of the others.
func (r *memberRun) startSpan(template *spanTemplate, records []ConsumedRecord) (context.Context, trace.Span) {
	first := &records[0]
	ctx, span := r.client.tracer.Start(first.TraceContext(r.life), template.name, template.options...)
	if span.IsRecording() {
		span.SetAttributes(placeAttributes(first.Partition, first.Offset)...)
		span.SetAttributes(attribute.String("messaging.consumer.group.name", r.config.hello.Group))
		for _, record := range records[1:] {
			span.AddLink(trace.LinkFromContext(record.TraceContext(context.Background())))
		}
	}
	return ctx, span
}

// guard runs code of the program, and reports a result however that ends.
func guard(f func() error, report func(error)) {
	err := errHandlerExited
	defer func() {
		if value := recover(); value != nil {
			err = fmt.Errorf("the handler panicked: %v\n%s", value, debug.Stack())
		}
		report(err)
	}()
	err = f()
}

func (r *memberRun) finish(ended result) {
	r.running--
	// The handler may have seen the end of the context before the loop did.
	r.noteStop()
	if ended.outputs != nil {
		r.session.FinishWith(ended.job, ended.outputs)
		return
	}
	verdict := ended.verdict(r.config.isLog())
	r.session.Finish(ended.job, verdict)
	isReleased := verdict.Action == keldav1.SettleAction_SETTLE_ACTION_RELEASE
	if ended.err == nil || isReleased && isCancellation(ended.err) {
		return
	}
	err := fmt.Errorf("kelda: %s: %w", describeJob(ended.job), ended.err)
	r.logger.Warn("kelda: the handler has failed", "error", err)
	if r.failure == nil && r.config.isLog() && !isReleased {
		r.failure = err
	}
}

func (r result) verdict(isLog bool) session.Verdict {
	if r.err == nil {
		return session.Verdict{Action: keldav1.SettleAction_SETTLE_ACTION_ACK}
	}
	verdict := session.Verdict{Action: keldav1.SettleAction_SETTLE_ACTION_NACK, Detail: r.err.Error()}
	var later postponement
	switch {
	case errors.As(r.err, &rejection{}):
		verdict.Action = keldav1.SettleAction_SETTLE_ACTION_REJECT
	case errors.As(r.err, &later):
		verdict.Duration, verdict.HasDuration = later.delay, true
	case r.job.IsExcused() && (!isLog || r.isWatched || isCancellation(r.err)):
		// In a queue the doubt costs one more delivery. In LOG mode it would hide the error from Run, so it needs a sign of the cause.
		return session.Verdict{Action: keldav1.SettleAction_SETTLE_ACTION_RELEASE}
	}
	return verdict
}

func isCancellation(err error) bool {
	return errors.Is(err, context.Canceled) || errors.Is(err, ErrClosed) || errors.As(err, new(session.Signal))
}

func describeJob(job *session.Job) string {
	first := job.Items[0]
	text := fmt.Sprintf("offset %d of partition %d of %s", first.Record.GetOffset(), first.Partition(), first.Topic())
	if len(job.Items) > 1 {
		text += fmt.Sprintf(", in a batch of %d", len(job.Items))
	}
	return text
}
