package kelda

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/kelda-io/kelda/clients/go/internal/session"
	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// Member is a member of a consumer group, in any [Mode].
//
// It sends heartbeats, extends the leases of the records that it holds, and gives up a revoked partition after its running
// handler. When its stream breaks or falls silent, it resumes its session on another. Delivery is at least once.
type Member struct {
	client *Client
	config memberConfig
}

// NewMember returns a member of a consumer group. It joins in [Member.Run], and creates the consumer group if there is none.
// Without topics, it joins an existing one with the topics that it has.
func (c *Client) NewMember(group string, topics []string, mode Mode, options ...MemberOption) *Member {
	config := memberConfig{
		hello:  &keldav1.SubscribeHello{Group: group, Mode: keldav1.GroupMode(mode), ClientVersion: clientVersion},
		limits: session.Limits{Concurrency: 1, BufferBytes: 16 << 20},
	}
	if len(topics) > 0 {
		config.hello.Topics = &keldav1.GroupTopics{Names: slices.Clone(topics)}
	}
	for _, option := range options {
		option(&config)
	}
	return &Member{client: c, config: config}
}

// Run gives records to the handler, each in a goroutine, until ctx ends. Then it waits for the running handlers and for the
// broker to confirm their results, leaves the consumer group, and returns nil. It never returns while a handler runs, so give
// a handler that can hang a timeout. If the broker cannot check a commit, Run repeats it for up to 10 seconds before it leaves or
// gives the partition up. Each call is a member of its own.
//
// It fails with a final error of the broker, such as [ErrGroupMismatch] or [ErrMemberFenced]; with the last failure if no node
// served within the client's timeout; and in [ModeLog] with an error that wraps that of the handler.
func (m *Member) Run(ctx context.Context, handler Handler) error {
	if handler == nil {
		// Its panics would make dead letters of all records.
		return invalid("the handler is nil")
	}
	limits, err := m.config.sessionLimits()
	if err != nil {
		return err
	}
	life, abort := context.WithCancelCause(context.WithoutCancel(ctx))
	r := &memberRun{
		Member:  m,
		handler: handler,
		life:    life,
		logger:  m.client.logger.With("group", m.config.hello.Group),
		session: session.New(m.config.hello, limits),
		link:    link{client: m.client, opened: make(chan opening, 1)},
		results: make(chan result, min(limits.Concurrency, 1024)),
	}
	r.link.open(life, r.session.Hello(), nil)
	err = r.loop(ctx)
	abort(err.orNil())
	r.link.close()
	for ; r.running > 0; r.running-- {
		<-r.results
	}
	r.handlers.Wait()
	if r.failure != nil {
		return r.failure
	}
	return err.orNil()
}

// memberRun joins the session, which decides, with the link and the handlers. One goroutine owns it.
type memberRun struct {
	*Member
	handler Handler
	// life is the context of streams and handlers.
	life    context.Context
	logger  *slog.Logger
	session *session.Session
	link    link

	handlers sync.WaitGroup
	running  int
	results  chan result
	// failure is that of the handler that has ended a member in LOG mode.
	failure error
}

func (r *memberRun) loop(ctx context.Context) *Error {
	stop := ctx.Done()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		// Before any handler starts, whichever case the select has chosen.
		if r.client.life.Err() != nil {
			return contextError(r.client.life)
		}
		if ctx.Err() != nil {
			r.session.Stop()
			stop = nil
		}
		wakeAt := r.advance()
		if r.session.IsFinished() {
			r.link.leave()
			return nil
		}
		if timer.Stop(); !wakeAt.IsZero() {
			timer.Reset(time.Until(wakeAt))
		}
		var err *Error
		select {
		case <-stop:
		case <-r.client.life.Done():
		case ended := <-r.results:
			r.finish(ended)
		case opened := <-r.link.opened:
			if err = r.link.adopt(opened); err == nil {
				err = r.take(opened.welcome)
			}
		case heard := <-r.link.incoming():
			err = r.hear(heard)
		case <-timer.C:
			err = r.hear(received{})
		}
		if err != nil {
			return err
		}
	}
}

// advance does all that needs no waiting, and returns when it has something to do again, or zero.
func (r *memberRun) advance() time.Time {
	for len(r.results) > 0 {
		r.finish(<-r.results)
	}
	now := time.Now()
	wakeAt := r.session.Tick(now)
	// Without a live stream, another member may own the records by now.
	for r.link.isAlive(now) {
		job := r.session.Start()
		if job == nil {
			break
		}
		r.running++
		r.handlers.Go(func() { r.handle(r.life, r.handler, job, r.results) })
	}
	if at := r.link.send(now, r.session.Message); wakeAt.IsZero() || !at.IsZero() && at.Before(wakeAt) {
		return at
	}
	return wakeAt
}

func (r *memberRun) finish(ended result) {
	r.running--
	r.session.Finish(ended.job, ended.verdict())
	if ended.err == nil {
		return
	}
	job := ended.job
	err := fmt.Errorf("kelda: offset %d of partition %d of %s: %w", job.Record.GetOffset(), job.Partition(), job.Topic(), ended.err)
	r.logger.Warn("kelda: the handler has failed", "error", err)
	if r.failure == nil && Mode(r.config.hello.Mode) == ModeLog {
		r.failure = err
	}
}

// hear takes a message, the end of the stream, or only the passing of time.
func (r *memberRun) hear(heard received) *Error {
	err := r.link.check(heard, time.Now())
	switch {
	case err == nil:
		return r.take(heard.message)
	case err.Retryable:
		r.logger.Info("kelda: the member has lost its stream", "error", err)
		r.link.open(r.life, r.session.Hello(), err)
		return nil
	default:
		return err
	}
}

func (r *memberRun) take(message *keldav1.SubscribeResponse) *Error {
	switch event := message.GetEvent().(type) {
	case *keldav1.SubscribeResponse_Welcome:
		r.logger.Info("kelda: the member has joined", "member", event.Welcome.GetMemberId(), "resumed", event.Welcome.GetResumed())
	case *keldav1.SubscribeResponse_Throttled:
		r.logger.Info("kelda: records are held back", "why", event.Throttled.GetMessage())
	case *keldav1.SubscribeResponse_Confirm:
		if err := ErrorFromStatus(event.Confirm.GetOutcome().GetError()); err != nil {
			r.logger.Warn("kelda: records may be delivered again", "error", err)
		}
	case *keldav1.SubscribeResponse_Gap:
		gap := Gap{event.Gap.GetTopic(), event.Gap.GetPartition(), event.Gap.GetFromOffset(), event.Gap.GetToOffset()}
		r.logger.Warn("kelda: records were deleted before they were processed", "gap", gap)
		if r.config.onGap != nil {
			r.config.onGap(gap)
		}
	}
	if err := r.session.Take(message, time.Now()); err != nil {
		return protocolError(err.Error())
	}
	return nil
}
