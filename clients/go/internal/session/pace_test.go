package session

import (
	"testing"
	"time"
)

func TestThePrefetchCoversTheShortestRoundTrip(t *testing.T) {
	p := pace{mean: 10 * time.Millisecond, earned: prefetchMax}
	p.confirm(600*time.Millisecond, true)
	p.confirm(time.Second, true)
	p.confirm(time.Millisecond, false)
	if got := p.prefetch(Limits{Concurrency: 1, BatchRecords: 1}); got != 120 {
		t.Errorf("got a prefetch of %d, want 120", got)
	}
}

func TestALateConfirmHalvesThePrefetch(t *testing.T) {
	p, limits := pace{mean: time.Microsecond, earned: prefetchMax}, Limits{Concurrency: 1, BatchRecords: 1}
	p.confirm(time.Second, false)
	p.confirm(8*time.Second, false)
	if got := p.prefetch(limits); got != prefetchMax/2 {
		t.Errorf("got a prefetch of %d, want %d", got, prefetchMax/2)
	}
}
