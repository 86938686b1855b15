package session

import (
	"testing"
	"time"
)

func TestALateConfirmHalvesThePrefetch(t *testing.T) {
	p, limits := pace{mean: time.Microsecond, earned: prefetchMax}, Limits{Concurrency: 1, BatchRecords: 1}
	p.confirm(time.Second)
	p.confirm(8 * time.Second)
	if got := p.prefetch(limits); got != prefetchMax/2 {
		t.Errorf("got a prefetch of %d, want %d", got, prefetchMax/2)
	}
}
