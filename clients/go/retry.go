package kelda

import (
	"cmp"
	"context"
	"log/slog"
	"math/rand/v2"
	"time"

	"google.golang.org/grpc/codes"
)

const (
	backoffFirst = 50 * time.Millisecond
	backoffMax   = 2 * time.Second
)

// backoff counts failures in a row.
type backoff struct{ failures int }

// pause returns the time until the next attempt: exponential with full jitter, after the delay that the broker asks for.
func (b *backoff) pause(asked time.Duration) time.Duration {
	ceiling := min(backoffFirst<<min(b.failures, 16), backoffMax)
	b.failures++
	// The sum overflows if the broker asks for centuries.
	return max(asked, asked+rand.N(ceiling))
}

// level returns the level at which to log a failure. The first is routine, such as the restart of a node. The second in a row is an
// outage, of which a warning then reminds about once a minute.
func (b *backoff) level() slog.Level {
	if b.failures%60 == 1 {
		return slog.LevelWarn
	}
	return slog.LevelInfo
}

// retry makes a call, or opens a first stream. It repeats attempt until that succeeds, fails for good, or runs out of time. The
// context of attempt ends with ctx, and after the client's timeout.
func (c *Client) retry(ctx context.Context, attempt func(context.Context) *Error) *Error {
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	log := waitLog{logger: c.logger, subject: "a call", name: c.servers, reminder: &c.callReminder, since: time.Now()}
	err := c.persist(ctx, &backoff{}, &log, nil, attempt)
	if err == nil {
		log.end()
	}
	return err
}

// resumption opens the later streams of a reader or a watch.
type resumption struct {
	client *Client
	// isEndless lifts the client's timeout.
	isEndless bool
	pauses    backoff
	log       waitLog
	// Streams open even while the tier is down, so only a further message ends that outage.
	tierDownSince time.Time
}

// newResumption has no timeout for a stream that follows, unless the program has set one.
func (c *Client) newResumption(follows bool, subject string, name slog.Attr) resumption {
	return resumption{client: c, isEndless: follows && !c.hasOwnTimeout, log: c.newWaitLog(subject, name)}
}

// resume is like retry, after a stream has failed with last, which may be nil.
func (r *resumption) resume(ctx context.Context, last *Error, attempt func(context.Context) *Error) *Error {
	if !r.isEndless {
		if last != nil && last.Reason == ErrTierUnavailable {
			r.tierDownSince = cmp.Or(r.tierDownSince, time.Now())
			if last.RetryAfter >= r.client.timeout-time.Since(r.tierDownSince) {
				return last
			}
		}
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, r.client.timeout)
		defer cancel()
	}
	if last != nil {
		last = r.client.resumeAfter(last)
	}
	return r.client.persist(ctx, &r.pauses, &r.log, last, attempt)
}

// outlast makes an outage of a refusal, if the stream has no timeout.
func (r *resumption) outlast(err *Error) *Error {
	if !r.isEndless {
		return err
	}
	return r.client.outlast(err)
}

// succeed takes note that a stream has sent more than its first message.
func (r *resumption) succeed() {
	r.pauses, r.tierDownSince = backoff{}, time.Time{}
	r.log.end()
}

// persist repeats attempt until it succeeds, fails for good, or ctx ends. If last is not nil, it starts with the pause after
// that error. The log may be nil.
func (c *Client) persist(ctx context.Context, b *backoff, log *waitLog, last *Error, attempt func(context.Context) *Error) *Error {
	deadline, hasDeadline := deadlineOf(ctx)
	for {
		if last != nil {
			if !last.Retryable || hasDeadline && last.RetryAfter >= time.Until(deadline) {
				return last
			}
			c.logger.DebugContext(ctx, "kelda: retrying", "error", last)
			if log != nil && ctx.Err() == nil {
				log.fail(last, time.Now())
			}
			if err := c.sleep(ctx, b.pause(last.RetryAfter)); err != nil {
				return outOfTime(err, last)
			}
		}
		err := attempt(ctx)
		if err == nil {
			return nil
		}
		if ctx.Err() != nil && last != nil {
			return outOfTime(err, last)
		}
		last = err
	}
}

// outOfTime prefers the last failure to a bare timeout, since it says more. The result still matches the timeout.
func outOfTime(err, last *Error) *Error {
	if err.Code != codes.DeadlineExceeded {
		return err
	}
	told := *last
	return told.because(err)
}

// sleep waits for d, unless ctx ends or the client closes.
func (c *Client) sleep(ctx context.Context, d time.Duration) *Error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return contextError(ctx)
	case <-c.life.Done():
		return contextError(c.life)
	}
}
