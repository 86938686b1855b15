package kelda

import (
	"context"
	"io"
	"log/slog"
	"sync"
	"time"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

const (
	// outgoingMax limits the messages that wait for the transport.
	outgoingMax = 64
	// fullPause is the time until the next look whether the transport has taken some of them.
	fullPause = 10 * time.Millisecond
)

// link has one stream of a member after another. None of its methods blocks, except leave and close.
type link struct {
	client *Client
	logger *slog.Logger
	// reconnectTimeout limits the opening of each stream but the first, unless it is 0.
	reconnectTimeout time.Duration
	// heardAt is the time of the last message, or zero before the first join.
	heardAt time.Time
	// stream is nil while the next one is being opened. Then opened gets the outcome.
	stream     *memberStream
	opened     chan opening
	pauses     backoff
	goroutines sync.WaitGroup
	// refusals logs the wait for a grant or for new credentials.
	refusals waitLog
}

type memberStream struct {
	*route
	rpc      keldav1.ConsumeService_SubscribeClient
	outgoing chan *keldav1.SubscribeRequest
	incoming chan received

	heartbeat, silenceMax time.Duration
	sendAt, silentAt      time.Time
	// next is the wait since the last message.
	next wait
	// drain is how long its node has asked to be left alone.
	drain time.Duration
}

type opening struct {
	stream  *memberStream
	welcome *keldav1.SubscribeResponse
	err     *Error
}

type received struct {
	message *keldav1.SubscribeResponse
	err     error
}

// open begins to open a stream. After a failure it cancels the present one: to close its side would mean to leave.
func (l *link) open(ctx context.Context, hello *keldav1.SubscribeHello, failure *Error) {
	timeout := l.reconnectTimeout
	if l.heardAt.IsZero() {
		timeout = l.client.timeout
	}
	if failure != nil {
		l.logRefusal(failure)
		asked := *failure
		asked.RetryAfter = max(asked.RetryAfter, l.stream.drain)
		failure = l.client.resumeAfter(&asked)
		l.stream.cancel(nil)
		l.stream = nil
	}
	l.goroutines.Go(func() {
		ctx, cancel := ctx, func() {}
		if timeout > 0 {
			ctx, cancel = context.WithTimeout(ctx, timeout)
		}
		defer cancel()
		var o opening
		// Its own count, since that of the pauses goes on across streams that make no progress.
		var outage backoff
		o.err = l.client.persist(ctx, &l.pauses, nil, failure, func(ctx context.Context) *Error {
			_, err := l.client.openStream(ctx, mainLane, func(r *route) error { return o.greet(r, hello) })
			if err = l.outlast(err); err != nil && err.Retryable && !l.logRefusal(err) {
				outage.failures++
				l.logger.Log(ctx, outage.level(), "kelda: the member cannot reach its consumer group, and keeps trying", "error", err)
			}
			return err
		})
		l.opened <- o
	})
}

// outlast makes an outage of a refusal after the first join. A program that has set a timeout gets the refusal.
func (l *link) outlast(err *Error) *Error {
	if l.heardAt.IsZero() || l.reconnectTimeout > 0 || l.client.hasOwnTimeout {
		return err
	}
	return l.client.outlast(err)
}

// logRefusal reports whether err is a refusal that the member waits out.
func (l *link) logRefusal(err *Error) bool {
	if err.isAwaitedRefusal() {
		l.refusals.fail(err, time.Now())
	}
	return err.isAwaitedRefusal()
}

func (o *opening) greet(r *route, hello *keldav1.SubscribeHello) error {
	rpc, err := keldav1.NewConsumeServiceClient(r.conn).Subscribe(r.ctx, withStreamCodec)
	if err != nil {
		return err
	}
	// If this fails, Recv says why.
	_ = rpc.Send(&keldav1.SubscribeRequest{Message: &keldav1.SubscribeRequest_Hello{Hello: hello}})
	if o.welcome, err = rpc.Recv(); err != nil {
		return err
	}
	welcome := o.welcome.GetWelcome()
	if welcome.GetHeartbeatIntervalMs() <= 0 || welcome.GetSilenceMsMax() <= 0 {
		return protocolError("a subscribe stream did not begin with its heartbeat interval")
	}
	// An operator may change the filter later, so only the first welcome must have it.
	if hello.GetFilter() != "" && hello.GetResumeToken() == "" && !knowsFilters(welcome) {
		return ignoredError("filter")
	}
	now, silenceMax := time.Now(), milliseconds(welcome.GetSilenceMsMax())
	o.stream = &memberStream{
		route:      r,
		rpc:        rpc,
		outgoing:   make(chan *keldav1.SubscribeRequest, outgoingMax),
		incoming:   make(chan received),
		heartbeat:  milliseconds(welcome.GetHeartbeatIntervalMs()),
		silenceMax: silenceMax,
		sendAt:     now,
		silentAt:   now.Add(silenceMax),
		next:       r.beginWait(now),
	}
	return nil
}

// adopt takes the outcome of open.
func (l *link) adopt(o opening) *Error {
	if o.err == nil {
		l.stream, l.heardAt = o.stream, time.Now()
		l.goroutines.Go(o.stream.transmit)
		l.goroutines.Go(o.stream.receive)
	}
	return o.err
}

// incoming returns the channel of the present stream, or nil.
func (l *link) incoming() <-chan received {
	if l.stream == nil {
		return nil
	}
	return l.stream.incoming
}

func (l *link) isAlive(now time.Time) bool { return l.stream != nil && now.Before(l.stream.silentAt) }

// check takes note of what was heard, if anything, and says whether the stream must be given up.
func (l *link) check(heard received, now time.Time) *Error {
	s := l.stream
	switch {
	case s == nil:
	case heard.err != nil:
		return s.explain(heard.err)
	case !l.isAlive(now):
		// Also with a message: if this process was frozen, the message is stale.
		return s.explain(silenceError(s.silenceMax))
	case heard.message != nil:
		s.silentAt, s.next, l.heardAt = now.Add(s.silenceMax), s.beginWait(now), now
		if drain := heard.message.GetDrain(); drain != nil {
			s.drain = milliseconds(drain.GetRetryAfterMs())
		} else if heard.message.GetAssign() == nil {
			// Every stream starts with an assignment, so that is no progress.
			l.pauses = backoff{}
			l.refusals.end()
		}
	default:
		// Each heartbeat of the member leads here, so the bytes count before the stream is given up, but never afterwards.
		l.heardAt = latest(l.heardAt, s.aliveAt(s.next))
		s.silentAt = latest(s.silentAt, l.heardAt.Add(s.silenceMax))
	}
	return nil
}

// send sends as many messages as there is room for, or a heartbeat if one is due. It returns when to call it again, or zero.
func (l *link) send(now time.Time, next func() *keldav1.SubscribeRequest) time.Time {
	s := l.stream
	if s == nil {
		return time.Time{}
	}
	for len(s.outgoing) < outgoingMax {
		message := next()
		if message == nil && s.sendAt.After(now) {
			return now.Add(min(s.sendAt.Sub(now), s.silentAt.Sub(now)))
		}
		if message == nil {
			message = &keldav1.SubscribeRequest{Message: &keldav1.SubscribeRequest_Heartbeat{Heartbeat: &keldav1.MemberHeartbeat{}}}
		}
		s.outgoing <- message
		// Early, because timers fire late.
		s.sendAt = now.Add(s.heartbeat * 3 / 4)
	}
	return now.Add(fullPause)
}

// leave closes this side of the present stream, and waits for the broker to close its own.
func (l *link) leave() *Error {
	s := l.stream
	close(s.outgoing)
	defer s.limitSilence(s.silenceMax)()
	for {
		select {
		case heard := <-s.incoming:
			if heard.err == io.EOF {
				return nil
			} else if heard.err != nil {
				return s.explain(heard.err)
			}
		case <-s.ctx.Done():
			return s.explain(s.ctx.Err())
		}
	}
}

// close ends all streams and goroutines. The context of open must have ended.
func (l *link) close() {
	if l.stream != nil {
		l.stream.cancel(nil)
	}
	l.goroutines.Wait()
	if len(l.opened) > 0 {
		if o := <-l.opened; o.stream != nil {
			o.stream.cancel(nil)
		}
	}
}

func (s *memberStream) transmit() {
	for {
		select {
		case message, ok := <-s.outgoing:
			if !ok {
				// It never fails.
				_ = s.rpc.CloseSend()
				return
			}
			if s.rpc.Send(message) != nil {
				// The receiver gets the reason.
				return
			}
		case <-s.ctx.Done():
			return
		}
	}
}

func (s *memberStream) receive() {
	for {
		message, err := s.rpc.Recv()
		select {
		case s.incoming <- received{message, err}:
		case <-s.ctx.Done():
			return
		}
		if err != nil {
			return
		}
	}
}
