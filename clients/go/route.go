package kelda

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
)

const (
	// doubtAfter is how long a node may owe an answer before it is probed. One that is cut off from the others holds its
	// answers back while it looks for a leader.
	doubtAfter = time.Second
	// answerTimeout is how long a stream may be silent while it owes a welcome or an ack.
	answerTimeout = 10 * time.Second
	// heartbeatInterval is that of the streams for which the client chooses it.
	heartbeatInterval = 2 * time.Second
	// silentHeartbeatsMax is the number of missed heartbeats that means a dead stream.
	silentHeartbeatsMax = 3
)

// route is one call or stream to one node. It holds its place on a connection until cancel is called.
type route struct {
	client *Client
	conn   *connection
	token  string
	ctx    context.Context
	cancel context.CancelCauseFunc
	// born is the wait for its first message.
	born wait
	// uploadBytes is the size of the request, or of the oldest append without an ack.
	uploadBytes atomic.Int64
}

func (c *Client) newRoute(ctx context.Context, n *node, l lane) (*route, *Error) {
	conn, err := c.acquire(n, l)
	if err != nil {
		return nil, err
	}
	ctx, token := c.tokens.authorize(ctx)
	ctx, cancel := context.WithCancelCause(ctx)
	release := sync.OnceFunc(func() { c.release(conn) })
	r := &route{client: c, conn: conn, token: token, ctx: ctx, cancel: func(cause error) {
		cancel(cause)
		release()
	}}
	r.born = r.beginWait(time.Now())
	return r, nil
}

// openStream makes one attempt to open a stream: greet must open it on the route, and read its first message. The stream
// outlives ctx; the caller must cancel the route.
func (c *Client) openStream(ctx context.Context, l lane, greet func(*route) error) (*route, *Error) {
	n, failure := c.nodes.pick(ctx, probeAgeMax)
	if failure != nil {
		return nil, failure
	}
	r, failure := c.newRoute(context.WithoutCancel(ctx), n, l)
	if failure != nil {
		return nil, failure
	}
	r.join(ctx)
	unlink := context.AfterFunc(ctx, func() { r.cancel(ending{contextError(ctx)}) })
	defer r.limitSilence(answerTimeout)()
	defer r.doubt(doubtAfter)()
	err := greet(r)
	if !unlink() && err == nil {
		// The end of ctx cancels the route, which would be a final error of the stream.
		err = contextError(ctx)
	}
	if err != nil {
		defer r.cancel(nil)
		return nil, r.explain(err)
	}
	return r, nil
}

// doubt cancels the route if, before stop is called, it turns out that its node cannot serve while another one can. The first
// probe comes after delay.
func (r *route) doubt(delay time.Duration) (stop func()) {
	c := r.client
	if len(c.nodes.all) == 1 {
		return func() {}
	}
	ctx, cancel := context.WithCancel(r.ctx)
	check := func() {
		for !c.nodes.isOutdone(ctx, r.conn.node) {
			if c.sleep(ctx, doubtAfter) != nil {
				return
			}
		}
		if ctx.Err() == nil {
			r.cancel(ending{newError(codes.Unavailable, "the node cannot serve")})
		}
	}
	timer := time.AfterFunc(delay, func() { c.spawn(check) })
	return func() {
		timer.Stop()
		cancel()
	}
}

// explain says why the call or stream has ended with err, and draws the consequences for node and credentials.
func (r *route) explain(err error) *Error {
	failure, isOwn := err.(*Error)
	switch {
	case isOwn:
	case r.client.life.Err() != nil:
		return contextError(r.client.life)
	case r.ctx.Err() != nil:
		failure = contextError(r.ctx)
	default:
		failure = fromTransport(err)
		// The broker and the transport may notice the deadline before the context does.
		if deadline, ok := r.ctx.Deadline(); ok && time.Until(deadline) <= 0 {
			<-r.ctx.Done()
			failure = contextError(r.ctx)
		} else if failure.Code == codes.Unauthenticated {
			failure.Retryable = r.client.tokens.hasReplaced(r.token) || r.client.transport.hasReplaced(r.conn.transport)
		} else if failure.isUntrusted() && len(r.client.nodes.all) == 1 {
			failure = r.client.distrust(r.conn.node, failure)
		}
	}
	r.blameLink(failure)
	if failure.cause == errSilence {
		r.client.retire(r.conn)
	}
	if failure.blamesNode() {
		r.client.nodes.blame(r.conn.node)
	}
	return failure
}

// resumeAfter returns the error with which to start the retries for a broken stream. The pause that a node asks for is for
// that node alone, so it is left out if another one takes over.
func (c *Client) resumeAfter(err *Error) *Error {
	if !err.blamesNode() || len(c.nodes.all) == 1 {
		return err
	}
	unpaused := *err
	unpaused.RetryAfter = 0
	return &unpaused
}
