package kelda

import (
	"context"
	"regexp"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
)

const (
	// A message waits behind at most a window and a message of others. After more bytes or time, its stream has stalled alone.
	aheadBytesMax = 2 * messageBytesMax
	transferMax   = 15 * time.Minute
	// slowBytesPerSecond is the rate that an upload is expected to reach at least: a quarter of 256 kbit/s.
	slowBytesPerSecond = 8 << 10
	// largeUploadBytes may explain a timeout.
	largeUploadBytes = 64 << 10
	// slowPeriod is how long the link to a node counts as slow after a timeout that it may have caused.
	slowPeriod = 2 * time.Minute
)

// transportTimeout matches the failures of keepalive, of TCP and of a dial. gRPC keeps only their text.
var transportTimeout = regexp.MustCompile(`keepalive ping failed|timed out|i/o timeout|context deadline exceeded`)

// wait is the time since a route has begun to wait for a message.
type wait struct {
	since time.Time
	// bytes is the traffic of the connection until then.
	bytes int64
}

func (r *route) beginWait(now time.Time) wait { return wait{now, r.conn.traffic.bytes.Load()} }

// aliveAt returns the last sign of life during a wait, or its start. That is in the future if an upload may be under way unseen.
func (r *route) aliveAt(w wait) time.Time {
	at := r.conn.traffic.movedAt.get()
	if n := r.conn.node; n.isSlow() {
		// Connections share the queues of the link, and an older broker gives no sign during an upload.
		at = latest(n.movedAt.get(), w.since.Add(uploadTime(r.uploadBytes.Load())))
	}
	if r.conn.traffic.bytes.Load()-w.bytes > aheadBytesMax || at.Sub(w.since) > transferMax {
		return w.since
	}
	return latest(at, w.since)
}

func uploadTime(bytes int64) time.Duration {
	return time.Duration(bytes) * time.Second / slowBytesPerSecond
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// limitSilence cancels the route once neither a message nor bytes have moved for so long, unless stop is called before.
func (r *route) limitSilence(silence time.Duration) (stop func()) {
	return r.limitWait(r.beginWait(time.Now()), silence)
}

func (r *route) limitWait(w wait, silence time.Duration) (stop func()) {
	return when(w.since.Add(silence), func() time.Time { return r.aliveAt(w).Add(silence) }, func() {
		r.cancel(ending{silenceError(silence)})
	})
}

// when calls expire at a deadline, unless stop is called before. Each time that the deadline comes, extend may return a later one.
func when(deadline time.Time, extend func() time.Time, expire func()) (stop func()) {
	var state struct {
		sync.Mutex
		timer *time.Timer
	}
	state.Lock()
	defer state.Unlock()
	state.timer = time.AfterFunc(time.Until(deadline), func() {
		state.Lock()
		defer state.Unlock()
		if state.timer == nil {
			return
		}
		if left := time.Until(extend()); left > 0 {
			// An extension may lose its reason before it ends.
			state.timer.Reset(min(left, time.Second))
		} else {
			expire()
		}
	})
	return func() {
		state.Lock()
		defer state.Unlock()
		if state.timer != nil {
			state.timer.Stop()
			state.timer = nil
		}
	}
}

// blameLink makes the client more patient with the route's node, if a slow link may have caused the failure.
func (r *route) blameLink(failure *Error) {
	n := r.conn.node
	// A node that has frozen has not moved bytes during the timeout.
	isBusy := r.uploadBytes.Load() >= largeUploadBytes || time.Since(n.movedAt.get()) < heartbeatInterval
	isBroken := failure.Reason == "" && failure.Code == codes.Unavailable
	if isBusy && (failure.cause == errSilence || isBroken && transportTimeout.MatchString(failure.Message)) {
		n.slowUntil.set(time.Now().Add(slowPeriod))
	}
}

// callTimeout is the default timeout of a call. It spares an attempt whose request or response is still on the way.
type callTimeout struct {
	context.Context
	deadline time.Time
	// attempt is the route of the present one, or nil.
	attempt atomic.Pointer[route]
}

// withTimeout limits all attempts of a call.
func (c *Client) withTimeout(ctx context.Context) (_ context.Context, cancel func()) {
	deadline := time.Now().Add(c.timeout)
	if own, has := ctx.Deadline(); c.hasOwnTimeout || has && own.Before(deadline) {
		return context.WithDeadline(ctx, deadline)
	}
	ctx, end := context.WithCancelCause(ctx)
	t := &callTimeout{Context: ctx, deadline: deadline}
	stop := when(deadline, t.extend, func() { end(ending{timeoutError()}) })
	return t, func() {
		stop()
		end(nil)
	}
}

func (t *callTimeout) extend() time.Time {
	if r := t.attempt.Load(); r != nil && r.ctx.Err() == nil {
		if at := r.aliveAt(r.born); at.After(r.born.since) {
			return at.Add(answerTimeout)
		}
	}
	return t.deadline
}

// deadlineOf returns the time after which no attempt begins.
func deadlineOf(ctx context.Context) (time.Time, bool) {
	if t, isDefault := ctx.(*callTimeout); isDefault {
		return t.deadline, true
	}
	return ctx.Deadline()
}

// join makes r the present attempt of the call that ctx belongs to.
func (r *route) join(ctx context.Context) {
	if t, isDefault := ctx.(*callTimeout); isDefault {
		t.attempt.Store(r)
	}
}

// announce returns the context for gRPC, which tells its deadline to the broker. By default that leaves time for a slow upload.
func (r *route) announce(ctx context.Context) context.Context {
	if t, isDefault := ctx.(*callTimeout); isDefault {
		return announcedDeadline{r.ctx, t.deadline.Add(uploadTime(r.uploadBytes.Load()))}
	}
	return r.ctx
}

// announcedDeadline has a deadline that does not end it.
type announcedDeadline struct {
	context.Context
	deadline time.Time
}

func (a announcedDeadline) Deadline() (time.Time, bool) {
	if own, has := a.Context.Deadline(); has && own.Before(a.deadline) {
		return own, true
	}
	return a.deadline, true
}
