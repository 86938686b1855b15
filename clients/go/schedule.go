package kelda

import (
	"context"
	"sync/atomic"
	"time"
)

const (
	// aheadMax is the furthest DeliverAt in any topic.
	aheadMax = 366 * 24 * time.Hour
	// horizonAgeMax is the age at which a horizon is read again, and horizonAgeMaxToRefuse that before it refuses a record.
	horizonAgeMax         = time.Minute
	horizonAgeMaxToRefuse = time.Second
)

// horizon is how far ahead a topic takes a DeliverAt. That depends on its retention, which no welcome has.
type horizon struct {
	// turn is a mutex whose wait a context can end.
	turn   chan struct{}
	ahead  time.Duration
	readAt time.Time
	// isStale is set when the topic has changed.
	isStale atomic.Bool
}

// resolveDelay turns the Delay of a record into its DeliverAt.
func (r *Record) resolveDelay() *Error {
	switch {
	case r.Delay == 0:
	case r.Delay < 0:
		return invalid("the Delay is negative")
	case !r.DeliverAt.IsZero():
		return invalid("a record has a Delay and a DeliverAt: give only one")
	default:
		r.DeliverAt, r.Delay = time.Now().Add(r.Delay), 0
	}
	return nil
}

// checkSchedule refuses a DeliverAt for which the broker would refuse the whole batch.
func (p *Producer) checkSchedule(ctx context.Context, deliverAt time.Time) *Error {
	if deliverAt.IsZero() || !deliverAt.After(time.Now()) {
		return nil
	}
	h := &p.horizon
	select {
	case h.turn <- struct{}{}:
		defer func() { <-h.turn }()
	case <-ctx.Done():
		return contextError(ctx)
	}
	if h.isStale.Swap(false) {
		h.readAt = time.Time{}
	}
	if age := time.Since(h.readAt); age > horizonAgeMax || age > horizonAgeMaxToRefuse && time.Until(deliverAt) > h.ahead {
		ahead := p.readHorizon(ctx)
		if ctx.Err() != nil {
			return contextError(ctx)
		}
		h.ahead, h.readAt = ahead, time.Now()
	}
	if time.Until(deliverAt) > h.ahead {
		return invalid("the record is due more than %v ahead: its DeliverAt or Delay must be within the retention of the topic, and 366 days", h.ahead)
	}
	return nil
}

// readHorizon leaves the retention to the broker if it cannot get the topic, as behind a proxy that allows only to produce.
func (p *Producer) readHorizon(ctx context.Context) time.Duration {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	topic, _ := p.client.Admin().GetTopic(ctx, p.topic)
	if ms := topic.GetConfig().GetRetentionMs(); ms > 0 && !topic.GetConfig().GetKeepUntilSettled() {
		return min(milliseconds(ms), aheadMax)
	}
	return aheadMax
}
