package kelda

import (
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

// retry repeats attempt until it succeeds, fails for good, or runs out of time. If last is not nil, it starts with the pause
// after that error. The context of attempt ends with ctx, and after the client's timeout.
func (c *Client) retry(ctx context.Context, b *backoff, last *Error, attempt func(context.Context) *Error) *Error {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	return c.persist(ctx, b, last, attempt)
}

// persist is retry without the client's timeout.
func (c *Client) persist(ctx context.Context, b *backoff, last *Error, attempt func(context.Context) *Error) *Error {
	deadline, hasDeadline := ctx.Deadline()
	for {
		if last != nil {
			if !last.Retryable || hasDeadline && last.RetryAfter >= time.Until(deadline) {
				return last
			}
			c.logger.DebugContext(ctx, "kelda: retrying", "error", last)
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
