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
	// owedSince is zero while the node owes nothing.
	owedSince time.Time
	willLook  bool
	// disarm stops the timers of the last look, or is nil.
	disarm func()
}

// restart restarts the time in which the node must answer, or stops it.
func (w *watchdog) restart(isOwed bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.disarm != nil {
		w.disarm()
	}
	if w.owedSince, w.disarm = (time.Time{}), nil; !isOwed {
		return
	}
	if w.owedSince = time.Now(); !w.willLook {
		w.willLook = true
		time.AfterFunc(doubtAfter, w.look)
	}
}

func (w *watchdog) look() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.willLook = false; w.owedSince.IsZero() {
		return
	}
	waited := time.Since(w.owedSince)
	silence := time.AfterFunc(answerTimeout-waited, func() { w.route.cancel(ending{silenceError(answerTimeout)}) })
	stopDoubt := w.route.doubt(doubtAfter - waited)
	w.disarm = func() {
		silence.Stop()
		stopDoubt()
	}
}
