package kelda

import (
	"sync"
	"time"
)

// watchdog cancels a route whose node owes an answer for too long. It looks once in doubtAfter, because timers for each answer
// would wake threads of the runtime.
type watchdog struct {
	route *route

	mu sync.Mutex
	// owed is zero while the node owes nothing.
	owed     wait
	willLook bool
	// disarm stops the timers of the last look, or is nil.
	disarm func()
}

// restart restarts the time in which the node must answer, or stops it.
func (w *watchdog) restart(isOwed bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.disarm != nil {
		w.disarm()
		if n := w.route.conn.node; time.Since(w.owed.since) > ackTarget && n.isSlow() {
			// The link has not become quick again.
			n.slowUntil.set(time.Now().Add(slowPeriod))
		}
	}
	if w.owed, w.disarm = (wait{}), nil; !isOwed {
		return
	}
	if w.owed = w.route.beginWait(time.Now()); !w.willLook {
		w.willLook = true
		time.AfterFunc(doubtAfter, w.look)
	}
}

func (w *watchdog) look() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.willLook = false; w.owed.since.IsZero() {
		return
	}
	stopSilence := w.route.limitWait(w.owed, answerTimeout)
	stopDoubt := w.route.doubt(doubtAfter - time.Since(w.owed.since))
	w.disarm = func() {
		stopSilence()
		stopDoubt()
	}
}
