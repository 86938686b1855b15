package kelda

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
)

const (
	// doubtAfter is how long a node may owe an answer before it is probed. One that is cut off from the others holds its
	// answers back while it looks for a leader.
	doubtAfter = time.Second
	// answerTimeout is how long a stream may be silent while it owes a welcome or an ack.
	answerTimeout = 10 * time.Second
)

// route is one call or stream to one node.
type route struct {
	client *Client
	node   *node
	conn   *grpc.ClientConn
	token  string
	ctx    context.Context
	cancel context.CancelCauseFunc
}

func (c *Client) newRoute(ctx context.Context, n *node) *route {
	r := &route{client: c, node: n, conn: n.conn.Load()}
	ctx, r.token = c.tokens.authorize(ctx)
	r.ctx, r.cancel = context.WithCancelCause(ctx)
	return r
}

// openStream makes one attempt to open a stream: greet must open it on the route, and read its first message. The stream
// outlives ctx; the caller must cancel the route.
func (c *Client) openStream(ctx context.Context, greet func(*route) error) (*route, *Error) {
	n, failure := c.nodes.pick(ctx, probeAgeMax)
	if failure != nil {
		return nil, failure
	}
	r := c.newRoute(context.WithoutCancel(ctx), n)
	unlink := context.AfterFunc(ctx, func() { r.cancel(ending{contextError(ctx)}) })
	defer r.limitSilence(answerTimeout)()
	defer r.doubt()()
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

// limitSilence cancels the route unless stop is called in time.
func (r *route) limitSilence(silence time.Duration) (stop func() bool) {
	return time.AfterFunc(silence, func() { r.cancel(ending{silenceError(silence)}) }).Stop
}

// doubt cancels the route if, before stop is called, it turns out that its node cannot serve while another one can.
func (r *route) doubt() (stop func()) {
	c := r.client
	if len(c.nodes.all) == 1 {
		return func() {}
	}
	ctx, cancel := context.WithCancel(r.ctx)
	check := func() {
		for !c.nodes.isOutdone(ctx, r.node) {
			if c.sleep(ctx, doubtAfter) != nil {
				return
			}
		}
		if ctx.Err() == nil {
			r.cancel(ending{newError(codes.Unavailable, "the node cannot serve")})
		}
	}
	timer := time.AfterFunc(doubtAfter, func() { c.spawn(check) })
	return func() {
		timer.Stop()
		cancel()
	}
}

// explain says why the call or stream has ended with err, and draws the consequences for node and token.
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
			failure.Retryable = r.client.tokens.hasReplaced(r.token)
		}
	}
	if failure.cause == errSilence {
		r.client.redial(r.node, r.conn)
	}
	if failure.blamesNode() {
		r.client.nodes.blame(r.node)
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
