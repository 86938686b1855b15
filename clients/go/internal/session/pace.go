package session

import "time"

const (
	// workAhead is how much work an adaptive prefetch holds. It covers round trips on a LAN, and keeps little from idle members.
	workAhead = 100 * time.Millisecond
	// workAheadMax limits it on a link with long round trips.
	workAheadMax = 2 * time.Second
	prefetchMax  = 256
	// lateConfirm has waited behind records on a slow link.
	lateConfirm = 2 * time.Second
)

// pace measures the handlers of a queue, for an adaptive prefetch.
type pace struct {
	// mean is a moving average of the time of a job, or 0 before the first.
	mean time.Duration
	// earned rises with each ack, so that neither one lucky job nor a handler that fails fast draws many records.
	earned int
	// roundTrip is the shortest so far, or 0.
	roundTrip time.Duration
}

func (p *pace) measure(job *Job, isAcked bool) {
	took := max(job.Took, time.Microsecond)
	if p.mean == 0 || took > p.work() {
		// The cap lets the mean recover within a few jobs after a very long one.
		p.mean = min(took, p.waitMax())
	} else {
		p.mean += (took - p.mean) / 4
	}
	if isAcked {
		p.earned = min(p.earned+len(job.Items), prefetchMax)
	} else {
		p.earned /= 2
	}
}

// confirm takes the wait for a confirm. The leases of records run while they are on the link, where nobody can extend them.
func (p *pace) confirm(waited time.Duration, isRoundTrip bool) {
	if isRoundTrip && (p.roundTrip == 0 || waited < p.roundTrip) {
		p.roundTrip = max(waited, 1)
	}
	if waited > lateConfirm {
		p.earned /= 2
	}
}

// stall notes that the handlers are slow before any of them has ended.
func (p *pace) stall() { p.mean, p.earned = p.waitMax(), 0 }

func (p *pace) isSlow() bool { return p.mean > p.work() }

// work returns how much to hold ahead. Credit goes out in halves, so one half must last for a round trip.
func (p *pace) work() time.Duration { return min(max(2*p.roundTrip, workAhead), workAheadMax) }

// waitMax returns how long a record may wait behind busy handlers.
func (p *pace) waitMax() time.Duration { return waitMax + p.work() - workAhead }

func (p *pace) prefetch(limits Limits) int {
	if p.mean == 0 {
		return 0
	}
	return int(min(int64(p.work()/p.mean)*int64(limits.Concurrency)*int64(limits.BatchRecords), int64(p.earned)))
}
