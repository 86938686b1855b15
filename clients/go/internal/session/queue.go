package session

import "time"

// waitMax is how long a record of a queue may wait behind handlers that have turned slow, or that are abandoned.
const waitMax = 500 * time.Millisecond

// tickQueue is [Session.Tick] for a queue.
func (s *Session) tickQueue() time.Time {
	next := s.watchJobs()
	next = Earliest(next, s.releaseWaiting())
	if s.isStopped && !s.isWorking() {
		// It leaves after its last confirm, which each extension would put off.
		return time.Time{}
	}
	return Earliest(next, s.leases.extend(s.now))
}

// watchJobs signals the jobs that have reached the extension limit or the end of a lease. It returns when the next one will.
func (s *Session) watchJobs() (next time.Time) {
	for job := range s.backlog.running {
		if s.limits.Extension > 0 && s.hasCome(job.startedAt.Add(s.limits.Extension), &next) {
			job.signal(Overdue)
			s.leases.letRunOut(job)
		}
		for _, item := range job.Items {
			if s.hasCome(item.lease.endsAt, &next) {
				job.signal(Lost)
			}
		}
	}
	return next
}

// releaseWaiting gives back the records that will not start soon. It returns when it has to look again.
func (s *Session) releaseWaiting() (next time.Time) {
	b := &s.backlog
	if b.waiting == 0 {
		return next
	}
	abandoned := b.abandoned()
	// Without running jobs a stopped member is about to leave, which releases all. Before that, they could come back to it.
	isHopeless := s.isStopped && len(b.running) > 0 || s.isHung()
	isBusy := s.limits.IsAdaptive && len(b.running) >= s.limits.Concurrency
	if isBusy && s.hasCome(b.chunks[0].cameAt.Add(s.pace.waitMax()), &next) {
		s.pace.stall()
		isHopeless = true
	}
	// Credit cannot be taken back, so the records of an earlier prefetch keep coming. Less than a batch is no prefetch.
	isHopeless = isHopeless || isBusy && s.pace.isSlow() && b.waiting >= s.limits.BatchRecords
	s.leases.release(b, func(c *chunk) bool {
		// A record that an abandoned job blocks waits a little, since it may come straight back to this member.
		return isHopeless || s.hasCome(c.lease.endsAt, &next) ||
			abandoned > 0 && b.isBehindAbandoned(c) && s.hasCome(c.cameAt.Add(waitMax), &next)
	})
	return next
}

// isHung reports whether abandoned jobs take up all handlers of a queue.
func (s *Session) isHung() bool {
	return !s.isLog() && len(s.backlog.running) >= s.limits.Concurrency && s.backlog.abandoned() >= s.limits.Concurrency
}

// hasCome reports whether a time is over. Otherwise it makes sure that next is no later.
func (s *Session) hasCome(at time.Time, next *time.Time) bool {
	if s.now.Before(at) {
		*next = Earliest(*next, at)
		return false
	}
	return true
}

// Earliest returns the earlier of two times, where zero means never.
func Earliest(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}
