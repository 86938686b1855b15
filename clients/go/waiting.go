package kelda

import (
	"log/slog"
	"sync"
	"time"
)

const (
	// quietWait is how long a wait stays out of the log, so that a quick failover does.
	quietWait = time.Second
	// outageReminder and throttleReminder are the times between the warnings of a wait that goes on.
	outageReminder   = 30 * time.Second
	throttleReminder = time.Minute
)

// reminder spaces the warnings of one cause. It is safe for concurrent use.
type reminder struct {
	mu    sync.Mutex
	dueAt time.Time
}

// isDue reports whether to warn now, and then starts the next interval.
func (r *reminder) isDue(now time.Time, interval time.Duration) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if now.Before(r.dueAt) {
		return false
	}
	r.dueAt = now.Add(interval)
	return true
}

func (r *reminder) reset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.dueAt = time.Time{}
}

// waitLog warns of the failed attempts of a call or a stream, and tells when they are over.
type waitLog struct {
	logger *slog.Logger
	// subject is a constant, such as "the reader". The name says which one.
	subject string
	name    slog.Attr
	// All calls of a client share one reminder.
	reminder *reminder
	// since is zero while nothing waits.
	since    time.Time
	isLogged bool
	// refusal is the last one that has cut the reminder short.
	refusal Reason
}

func (c *Client) newWaitLog(subject string, name slog.Attr) waitLog {
	return waitLog{logger: c.logger, subject: subject, name: name, reminder: &reminder{}}
}

// fail takes the error of an attempt that will be repeated.
func (w *waitLog) fail(err *Error, now time.Time) {
	if w.since.IsZero() {
		w.since = now
	}
	if err.isAwaitedRefusal() && err.Reason != w.refusal {
		// Somebody must act on it, so the warning of an earlier cause must not hide it.
		w.refusal = err.Reason
		w.reminder.reset()
	}
	// A silence has lasted for seconds already, and a long pause has no attempt that could warn.
	isLong := err.cause == errSilence || err.RetryAfter >= quietWait-now.Sub(w.since)
	if isLong && w.reminder.isDue(now, outageReminder) {
		w.isLogged = true
		w.logger.Warn("kelda: "+w.subject+" waits, and keeps trying", w.name, "error", err)
	}
}

// end takes note of progress.
func (w *waitLog) end() {
	if w.isLogged {
		w.reminder.reset()
		w.logger.Warn("kelda: "+w.subject+" goes on", w.name, "waited", time.Since(w.since).Round(time.Millisecond))
	}
	w.since, w.isLogged, w.refusal = time.Time{}, false, ""
}

// quotaLog warns when a quota has delayed a producer or a reader for long enough.
type quotaLog struct {
	delay    time.Duration
	reminder reminder
}

func (q *quotaLog) add(logger *slog.Logger, topic string, delay time.Duration) {
	if delay == 0 {
		return
	}
	if q.delay += delay; q.delay >= quietWait && q.reminder.isDue(time.Now(), throttleReminder) {
		logger.Warn("kelda: a quota delays records", "topic", topic, "delay", q.delay)
		q.delay = 0
	}
}
