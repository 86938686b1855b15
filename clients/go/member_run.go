package kelda

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/kelda-io/kelda/clients/go/internal/defaults"
	"github.com/kelda-io/kelda/clients/go/internal/session"
)

// memberRun joins the session, which decides, with the link and the handlers. The client uses only stop, abort and done.
type memberRun struct {
	*Member
	handler work
	logger  *slog.Logger

	// mu guards all that changes. The loop holds it unless it waits, and a handler takes it between two jobs.
	mu      sync.Mutex
	session *session.Session
	link    link

	// stopped ends when the member should stop; life is the context of the handlers.
	stopped, life context.Context
	stop, abort   context.CancelCauseFunc
	done          chan struct{}
	// drainedAt is when the last handler of a stopped member ended, or zero.
	drainedAt time.Time
	// warnedAt has the time of the last warning of each throttle.
	warnedAt  map[throttleKind]time.Time
	overrides overrideLog

	handlers sync.WaitGroup
	// running counts handlers, callbacks and the transaction.
	running int
	// finished wakes the loop after some of them have ended.
	finished chan struct{}
	// span is that of the last job.
	span *spanTemplate
	// failure is that of the handler or callback that has ended a member in LOG mode, or that of a transaction.
	failure error
}

func (m *Member) newRun(ctx context.Context, limits session.Limits, handler work) *memberRun {
	logger := m.client.logger.With("group", m.config.hello.Group)
	r := &memberRun{
		Member:    m,
		handler:   handler,
		logger:    logger,
		session:   session.New(m.config.hello, limits),
		link:      link{client: m.client, logger: logger, reconnectTimeout: m.config.reconnectTimeout, opened: make(chan opening, 1)},
		done:      make(chan struct{}),
		warnedAt:  map[throttleKind]time.Time{},
		overrides: overrideLog{},
		finished:  make(chan struct{}, 1),
	}
	r.link.refusals = m.client.newWaitLog("the member", slog.String("group", m.config.hello.Group))
	r.stopped, r.stop = context.WithCancelCause(ctx)
	r.life, r.abort = context.WithCancelCause(context.WithoutCancel(ctx))
	if m.config.hasCallbacks() {
		r.session.ReportChanges()
	}
	return r
}

func (r *memberRun) run() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	// The streams outlive cancelled handlers, to release their records and leave.
	streams, endStreams := context.WithCancel(context.WithoutCancel(r.life))
	r.link.open(streams, r.session.Hello(), nil)
	r.link.goroutines.Go(func() { r.watchTopics(streams) })
	err := r.loop(streams)
	r.abort(err.orNil())
	endStreams()
	r.link.close()
	r.session.Lose()
	r.session.Stop()
	for r.startCallback(); r.running > 0; r.startCallback() {
		r.mu.Unlock()
		<-r.finished
		r.mu.Lock()
	}
	r.handlers.Wait()
	closed, _ := context.Cause(r.stopped).(ending)
	if r.failure != nil {
		return r.failure
	}
	return cmp.Or(err, closed.err).orNil()
}

func (r *memberRun) loop(streams context.Context) (err *Error) {
	stop := r.stopped.Done()
	timer := time.NewTimer(0)
	defer timer.Stop()
	var timerAt time.Time
	for err == nil {
		// Before any handler starts, whichever case the select has chosen.
		if r.client.life.Err() != nil {
			return contextError(r.client.life)
		}
		wakeAt := r.advance()
		if r.session.IsDrained() {
			giveUpAt, isOver, err := r.depart(streams)
			if isOver {
				return err
			}
			wakeAt = session.Earliest(wakeAt, giveUpAt)
		} else if r.link.stream != nil && r.session.NeedsRewind() {
			r.link.open(streams, r.session.Hello(), &Error{Code: codes.Aborted, Message: "a handler was interrupted", Retryable: true})
		}
		// To set a timer may wake a thread of the runtime, and one that fires early does no harm.
		if at := session.Earliest(timerAt, wakeAt); !at.Equal(timerAt) {
			timerAt = at
			timer.Reset(time.Until(at))
		}
		var opened opening
		var heard received
		incoming := r.link.incoming()
		r.mu.Unlock()
		select {
		case <-stop:
			stop = nil
		case <-r.client.life.Done():
		case <-r.finished:
		case opened = <-r.link.opened:
		case heard = <-incoming:
		case <-timer.C:
			timerAt = time.Time{}
		}
		// It stays locked until the next advance, so no handler takes a job between a message and its tick.
		r.mu.Lock()
		if opened != (opening{}) {
			err = r.adopt(streams, opened)
		} else {
			err = r.hear(streams, heard)
		}
	}
	if r.session.IsFinished() {
		// Only the leave has failed, and the session timeout makes up for it.
		return nil
	}
	return err
}

// advance does all that needs no waiting, and returns when it has something to do again, or zero.
func (r *memberRun) advance() time.Time {
	r.noteStop()
	r.startCallback()
	r.startTransaction()
	now := time.Now()
	wakeAt := r.session.Tick(now)
	// Without a live stream, another member may own the records by now.
	if r.link.isAlive(now) && r.startHandlers() {
		wakeAt = r.session.Tick(now)
	}
	if r.link.stream == nil {
		timeout := cmp.Or(milliseconds(r.config.hello.SessionTimeoutMs), defaults.SessionTimeout)
		if endsAt := r.link.heardAt.Add(timeout); now.Before(endsAt) {
			return session.Earliest(wakeAt, endsAt)
		}
		r.session.Doubt()
	}
	return session.Earliest(wakeAt, r.link.send(now, r.session.Message))
}

func (r *memberRun) wake() {
	select {
	case r.finished <- struct{}{}:
	default:
	}
}

func (r *memberRun) noteStop() {
	if r.stopped.Err() != nil {
		r.session.Stop()
	}
}

// depart lets a drained member leave once its results are confirmed. Without a stream, it waits for one until giveUpAt.
func (r *memberRun) depart(streams context.Context) (giveUpAt time.Time, isOver bool, err *Error) {
	if r.drainedAt.IsZero() {
		r.drainedAt = time.Now()
	}
	if r.link.stream != nil {
		if !r.session.IsFinished() {
			return time.Time{}, false, nil
		}
		failure := r.link.leave()
		if failure == nil || !failure.Retryable {
			return time.Time{}, true, nil
		}
		r.link.open(streams, r.session.Hello(), failure)
	}
	patience := r.client.grace
	if r.link.heardAt.IsZero() {
		// Only a hello that is on its way can have made it a member.
		patience /= 5
	} else if !r.session.IsFinished() {
		patience *= 2
		err = newError(codes.Unavailable, "no node has confirmed the last results, so their records may come again")
	}
	giveUpAt = r.drainedAt.Add(patience)
	return giveUpAt, !time.Now().Before(giveUpAt), err
}
