package kelda

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/kelda-io/kelda/clients/go/internal/session"
)

// The causes with which a [StopContext] ends; see [context.Cause].
var (
	// ErrStopping means that the member stops.
	ErrStopping error = session.Stopping
	// ErrRevoked means that the partition moves to another member after this handler, or after the revoke timeout.
	ErrRevoked error = session.Revoked
	// ErrOwnershipLost means that another member may have the partition or the record by now.
	ErrOwnershipLost error = session.Lost
	// ErrExtensionLimit means that the lease is extended no more; see [WithExtensionLimit].
	ErrExtensionLimit error = session.Overdue
)

// Handler processes one record of a consumer group. It may get a record more than once.
//
// Nil acks or commits the record. In a queue, an error or a panic makes the record come again after a delay, and an error from
// [Reject] makes a dead letter of it at once. [ModeLog] cannot pass a record: there, any failure ends [Member.Run], and the
// next owner of the partition gets the record again.
//
// The context has the values of that of Run, and the span of the record. A graceful stop does not cancel it; only a final
// error of the member does, such as [Client.Close]. A long handler should work with its [StopContext].
type Handler func(ctx context.Context, record ConsumedRecord) error

// BatchHandler is a [Handler] for one or more records, and its result counts for all of them. In [ModeLog] they are of one
// partition, in order. After a failed batch, a queue delivers each of its records alone; but [Reject] makes dead letters of all.
type BatchHandler func(ctx context.Context, records []ConsumedRecord) error

// StopContext takes the context of a handler, and returns one that also ends when that handler should stop: with the cause
// [ErrStopping], [ErrRevoked], [ErrOwnershipLost] or [ErrExtensionLimit]. It returns any other context as it is.
//
// The handler may still finish its work. If it returns an error instead, the record comes again; that costs no attempt, except
// at the extension limit, and does not end a member in [ModeLog].
func StopContext(ctx context.Context) context.Context {
	signal, ok := ctx.Value(stopSignalKey{}).(*stopSignal)
	if !ok {
		return ctx
	}
	return signal.watch(ctx)
}

type stopSignalKey struct{}

// stopSignal is the context of one call of a handler. Most handlers never ask for a StopContext, so that is made on demand.
type stopSignal struct {
	context.Context

	mu sync.Mutex
	// cause is that of the first signal. The end of the handler is one too, which frees the contexts that follow it.
	cause error
	// fired ends with the cause, and own is the StopContext of this context. They are nil until the handler asks.
	fired, own context.Context
	cancel     context.CancelCauseFunc
}

func (s *stopSignal) Value(key any) any {
	if key == (stopSignalKey{}) {
		return s
	}
	return s.Context.Value(key)
}

// String keeps a handler that prints its context from reading the fields without the mutex.
func (*stopSignal) String() string { return "kelda.Handler" }

// fire reports whether the handler has asked for a StopContext.
func (s *stopSignal) fire(cause error) (isWatched bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cause = cmp.Or(s.cause, cause); s.fired != nil {
		s.cancel(s.cause)
	}
	return s.fired != nil
}

func (s *stopSignal) watch(ctx context.Context) context.Context {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.fired == nil {
		if s.fired, s.cancel = context.WithCancelCause(context.Background()); s.cause != nil {
			s.cancel(s.cause)
		}
	}
	if ctx != s {
		return s.follow(ctx)
	}
	// A loop may call this for each of its rounds.
	if s.own == nil {
		s.own = s.follow(s)
	}
	return s.own
}

func (s *stopSignal) follow(ctx context.Context) context.Context {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := func() { cancel(context.Cause(s.fired)) }
	if s.fired.Err() != nil {
		stop()
	} else {
		context.AfterFunc(s.fired, stop)
	}
	return ctx
}

// RetryAfter marks the error of a [Handler] in a queue, so that the record comes again after this delay and not after that of the
// consumer group. It counts as an attempt. A delay is kept within 0 and 366 days.
func RetryAfter(delay time.Duration, err error) error {
	return postponement{err, min(max(delay, 0), aheadMax)}
}

type postponement struct {
	cause error
	delay time.Duration
}

func (p postponement) Error() string { return fmt.Sprint(p.cause) }
func (p postponement) Unwrap() error { return p.cause }

// Reject marks the error of a [Handler] as one that no further attempt can mend. The dead letter keeps its text.
func Reject(err error) error { return rejection{err} }

type rejection struct{ cause error }

func (r rejection) Error() string { return fmt.Sprint(r.cause) }
func (r rejection) Unwrap() error { return r.cause }
