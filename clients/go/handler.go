package kelda

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/kelda-io/kelda/clients/go/internal/session"
	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// Handler processes one record of a consumer group. It may get a record more than once.
//
// Nil acks or commits the record. In a queue, an error or a panic makes the record come again after a delay, and an error from
// [Reject] makes a dead letter of it at once. [ModeLog] cannot pass a record: there, any failure ends [Member.Run], and the
// next owner of the partition gets the record again.
//
// The context has the values of that of Run, and the span of the record. A graceful stop does not cancel it; only a final
// error of the member does, such as [Client.Close].
type Handler func(ctx context.Context, record ConsumedRecord) error

// Reject marks the error of a [Handler] as one that no further attempt can mend. The dead letter keeps its text.
func Reject(err error) error { return rejection{err} }

type rejection struct{ cause error }

func (r rejection) Error() string { return fmt.Sprint(r.cause) }
func (r rejection) Unwrap() error { return r.cause }

// result is what a handler has made of a job.
type result struct {
	job *session.Job
	err error
}

func (r result) verdict() session.Verdict {
	switch {
	case r.err == nil:
		return session.Verdict{Action: keldav1.SettleAction_SETTLE_ACTION_ACK}
	case errors.As(r.err, &rejection{}):
		return session.Verdict{Action: keldav1.SettleAction_SETTLE_ACTION_REJECT, Detail: r.err.Error()}
	default:
		return session.Verdict{Action: keldav1.SettleAction_SETTLE_ACTION_NACK, Detail: r.err.Error()}
	}
}

// handle runs the handler within its span, and reports a result however the handler ends.
func (m *Member) handle(ctx context.Context, handler Handler, job *session.Job, results chan<- result) {
	record := ConsumedRecord{
		Record:    recordFromProto(job.Record.GetRecord()),
		Topic:     job.Topic(),
		Partition: job.Partition(),
		Offset:    job.Record.GetOffset(),
		Attempt:   max(int(job.Record.GetDeliveryCount()), 1),
	}
	options := spanOptions(trace.SpanKindConsumer, "process", record.Topic)
	ctx, span := m.client.tracer.Start(record.TraceContext(ctx), "process "+record.Topic, options...)
	if span.IsRecording() {
		span.SetAttributes(placeAttributes(record.Partition, record.Offset)...)
		span.SetAttributes(attribute.String("messaging.consumer.group.name", m.config.hello.Group))
	}
	err := errHandlerExited
	defer func() {
		if value := recover(); value != nil {
			err = fmt.Errorf("the handler panicked: %v\n%s", value, debug.Stack())
		}
		endSpan(span, err)
		results <- result{job, err}
	}()
	err = handler(ctx, record)
}

var errHandlerExited = errors.New("the handler ended its goroutine")
