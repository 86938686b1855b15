package kelda

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestALinkStaysSlowWhileItsAnswersAreLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &node{}
		w := watchdog{route: &route{client: &Client{nodes: &nodes{all: []*node{n}}}, conn: &connection{node: n}}}
		n.slowUntil.set(time.Now().Add(slowPeriod))
		for _, wait := range []time.Duration{2 * ackTarget, ackTarget / 2} {
			for start := time.Now(); time.Since(start) < 2*slowPeriod; time.Sleep(wait) {
				w.restart(true)
			}
			w.restart(false)
			equal(t, n.isSlow(), wait > ackTarget)
		}
	})
}

func TestTheWatchdogCountsFromTheLastAnswerAndOnlyWhileOneIsOwed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancelCause(t.Context())
		defer cancel(nil)
		w := watchdog{route: &route{client: &Client{nodes: &nodes{all: []*node{{}}}}, conn: &connection{node: &node{}}, ctx: ctx, cancel: cancel}}
		for _, wait := range []time.Duration{doubtAfter / 3, answerTimeout - 1} {
			for range 4 {
				w.restart(true)
				time.Sleep(wait)
			}
			w.restart(false)
			time.Sleep(2 * answerTimeout)
		}
		w.restart(true)
		time.Sleep(doubtAfter / 3)
		w.restart(true)
		start := time.Now()
		<-ctx.Done()
		equal(t, time.Since(start), answerTimeout)
	})
}
