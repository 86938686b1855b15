// Package session is the bookkeeping of a member of a consumer group: events and verdicts go in, jobs and messages come out.
// It does no I/O and reads no clock.
//
// Records wait in the backlog. In LOG mode the partitions decide about them, in a queue the leases; the other of the two
// stays empty.
package session

import (
	"errors"
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

const (
	// unconfirmedMax limits the commits and settles on their way. Further verdicts gather meanwhile, and go in one message.
	unconfirmedMax = 4
	// entriesMax limits the partitions or settlements of a message, which keeps it below 1 MiB with the longest names.
	entriesMax = 1000
	// fillPause is how long a batch that is not full waits. The records of each partition come in a message of their own.
	fillPause = 5 * time.Millisecond
)

// Limits says how much a member holds at a time.
type Limits struct {
	// Concurrency is the most jobs that run.
	Concurrency int
	// BatchRecords is the most records of a job.
	BatchRecords int
	// Prefetch is the most records beyond those of the jobs. With IsAdaptive, the session sets it by their speed.
	Prefetch   int
	IsAdaptive bool
	// Extension is how long the leases of a job are extended, or 0 for no limit.
	Extension time.Duration
	// BufferBytes is the size of all records at which the member asks for no more.
	BufferBytes int
}

// Session is all that a member knows, across its streams.
type Session struct {
	hello      *keldav1.SubscribeHello
	limits     Limits
	backlog    backlog
	partitions partitions
	leases     leases
	results    results
	credits    credits
	changes    changes
	pace       pace
	// now is the time of the last tick or job, and tickAt that of the next tick, or zero.
	now, tickAt time.Time
	// unconfirmed has commits and settles, oldest first. The first sentCount of them were sent on this stream.
	unconfirmed   []*keldav1.SubscribeRequest
	sentCount     int
	correlationID uint64
	// confirmOwedAt is since when the session waits for the next confirm. With isRoundTrip, its message was sent then.
	confirmOwedAt time.Time
	isRoundTrip   bool
	isStopped     bool
}

// New returns a session that starts with hello, which must name the mode.
func New(hello *keldav1.SubscribeHello, limits Limits) *Session {
	s := &Session{hello: proto.CloneOf(hello), limits: limits, partitions: newPartitions(), leases: newLeases()}
	// Credit counts the compressed bytes of batches, and so would not bound the memory.
	s.hello.Format = keldav1.RecordFormat_RECORD_FORMAT_RECORDS
	s.backlog = backlog{mode: hello.GetMode(), busy: map[sequence]*Job{}, running: map[*Job]bool{}}
	s.results.jobsMax = transactionRecords
	return s
}

// Hello returns the first message of the next stream.
func (s *Session) Hello() *keldav1.SubscribeHello { return proto.CloneOf(s.hello) }

// ForgetTopics names no topics in later hellos. It reports false if that changes nothing, or before the first join.
func (s *Session) ForgetTopics() bool {
	if s.hello.ResumeToken == "" || s.hello.Topics == nil {
		return false
	}
	s.hello.Topics = nil
	return true
}

// Take takes a message of the broker. It fails if that breaks the protocol.
func (s *Session) Take(message *keldav1.SubscribeResponse, now time.Time) error {
	switch event := message.GetEvent().(type) {
	case *keldav1.SubscribeResponse_Welcome:
		s.welcome(event.Welcome)
	case *keldav1.SubscribeResponse_Records:
		return s.records(event.Records, now)
	case *keldav1.SubscribeResponse_Assign:
		s.partitions.assign(event.Assign.GetPartitions(), &s.backlog)
		s.changes.isDue = true
	case *keldav1.SubscribeResponse_Revoke:
		s.partitions.revoke(event.Revoke.GetPartitions(), &s.backlog)
		s.changes.isDue = true
	case *keldav1.SubscribeResponse_Confirm:
		return s.confirm(event.Confirm, now)
	case *keldav1.SubscribeResponse_Gap:
		s.partitions.skip(event.Gap)
	}
	return nil
}

// Tick repeats commits, extends leases, signals jobs, and releases records that will not start. It must come before jobs start,
// and again after them. It returns when it has something to do again, or zero.
func (s *Session) Tick(now time.Time) (next time.Time) {
	if s.now = now; s.isLog() {
		next = s.partitions.repeatUnchecked(now)
	} else {
		next = s.tickQueue()
	}
	s.tickAt = Earliest(next, s.fillsUntil())
	return s.tickAt
}

// fillsUntil returns the end of the wait for a fuller batch, or zero if there is no such wait.
func (s *Session) fillsUntil() (until time.Time) {
	if b := &s.backlog; b.waiting > 0 && b.waiting < s.limits.BatchRecords {
		s.hasCome(b.chunks[0].cameAt.Add(fillPause), &until)
	}
	return until
}

// Start returns the next job that may run now, or nil.
func (s *Session) Start() *Job { return s.start(nil) }

// start reuses the memory of job, unless that is nil.
func (s *Session) start(job *Job) *Job {
	if s.isStopped || s.backlog.waiting == 0 || len(s.backlog.running) >= s.limits.Concurrency || !s.fillsUntil().IsZero() {
		return nil
	}
	if s.results.isFull() {
		return nil
	}
	if job == nil {
		job = &Job{}
	}
	if s.backlog.start(job, s.limits.BatchRecords, s.isPrepared) == nil {
		return nil
	}
	if job.startedAt = s.now; s.isLog() {
		s.partitions.start(job)
	}
	return job
}

// Continue is like [Session.Start] without a tick, whose cost grows with the jobs and leases. It returns nil if a tick is due.
// The session must have taken no message since the last one. It overwrites finished, a job that has its verdict, or nil.
func (s *Session) Continue(finished *Job, now time.Time) *Job {
	if !s.tickAt.IsZero() && !now.Before(s.tickAt) {
		return nil
	}
	s.now = now
	return s.start(finished)
}

// Finish takes the verdict of a job.
func (s *Session) Finish(job *Job, verdict Verdict) {
	s.backlog.finish(job)
	isDone := verdict.Action == keldav1.SettleAction_SETTLE_ACTION_ACK
	if !s.isLog() {
		s.leases.finish(job, verdict)
		s.pace.measure(job, isDone)
		return
	}
	s.partitions.finish(job, isDone, &s.backlog)
	s.changes.isDue = s.changes.isDue || len(job.signals) > 0
	if !isDone && verdict.Action != keldav1.SettleAction_SETTLE_ACTION_RELEASE {
		s.Stop()
	}
}

// Message returns the next message for the stream, or nil.
func (s *Session) Message() *keldav1.SubscribeRequest {
	if s.sentCount == len(s.unconfirmed) && s.hasVerdicts() {
		if s.gathersVerdicts() {
			return nil
		} else if len(s.unconfirmed) < unconfirmedMax {
			s.seal()
		} else if s.isLog() {
			// A partition is given up only after its commit. Credit passes commits, which replace each other.
			return s.credit()
		} else {
			// Settlements would pile up behind credit.
			return nil
		}
	}
	if s.sentCount < len(s.unconfirmed) {
		s.sentCount++
		return s.unconfirmed[s.sentCount-1]
	}
	if done := s.partitions.revokeDone(s.changes.told, &s.results); done != nil {
		return &keldav1.SubscribeRequest{Message: &keldav1.SubscribeRequest_RevokeDone{RevokeDone: done}}
	}
	return s.credit()
}

// gathersVerdicts reports whether those of a queue wait for more. With long round trips, the first records of a message would use up
// the unconfirmed messages, and the credit would wait for their confirms.
func (s *Session) gathersVerdicts() bool {
	return !s.isLog() && s.pace.work() > workAhead && len(s.unconfirmed) > 0 && s.backlog.waiting > 0
}

// Stop starts no more jobs, and signals the running ones.
func (s *Session) Stop() {
	if !s.isStopped {
		s.isStopped, s.changes.isDue = true, true
		s.backlog.signal(Stopping)
	}
}

// Doubt signals the running jobs that the session may have ended. It may still resume.
func (s *Session) Doubt() { s.backlog.signal(Lost) }

// Lose forgets all partitions, leases and verdicts. The running jobs still block their records.
func (s *Session) Lose() {
	s.Doubt()
	s.backlog.remove(func(*chunk) bool { return true })
	s.partitions, s.leases, s.unconfirmed = newPartitions(), newLeases(), nil
	s.hello.LastLeaseId, s.changes.isDue = 0, true
}

// NeedsRewind reports whether the session needs a new stream, to get the records of an interrupted job again.
func (s *Session) NeedsRewind() bool { return s.partitions.needsRewind && !s.isStopped }

// IsDrained reports whether the session has stopped, and all jobs, transactions and changes have ended.
func (s *Session) IsDrained() bool {
	return s.isStopped && !s.isWorking() && len(s.changes.told) == 0
}

// IsFinished reports whether the session is drained, and the broker has confirmed the verdicts of all jobs.
func (s *Session) IsFinished() bool {
	return s.IsDrained() && !s.hasVerdicts() && len(s.unconfirmed) == 0 && !s.partitions.awaitAnswers()
}

// IsStopped reports whether the session starts no more jobs.
func (s *Session) IsStopped() bool { return s.isStopped }

func (s *Session) isWorking() bool { return len(s.backlog.running)+len(s.results.waiting) > 0 }

func (s *Session) isLog() bool { return s.backlog.isLog() }

func (s *Session) hasVerdicts() bool {
	return len(s.partitions.uncommitted) > 0 || len(s.leases.settlements) > 0
}

func (s *Session) credit() *keldav1.SubscribeRequest {
	if s.isStopped || s.isHung() {
		return nil
	}
	if s.limits.IsAdaptive {
		s.limits.Prefetch = s.pace.prefetch(s.limits)
	}
	if credit := s.credits.grant(s.limits, &s.backlog); credit != nil {
		return &keldav1.SubscribeRequest{Message: &keldav1.SubscribeRequest_Credit{Credit: credit}}
	}
	return nil
}

func (s *Session) welcome(welcome *keldav1.SubscribeWelcome) {
	if !welcome.GetResumed() {
		s.Lose()
	}
	// A queue does not send its leases again.
	if s.isLog() {
		s.partitions.rewind(&s.backlog)
	}
	s.leases.length = time.Duration(welcome.GetConfig().GetLeaseMs()) * time.Millisecond
	s.credits, s.sentCount = credits{}, 0
	s.hello.ResumeToken = welcome.GetResumeToken()
}

func (s *Session) records(message *keldav1.GroupRecords, now time.Time) error {
	records := message.GetRecords()
	if slices.ContainsFunc(records, func(r *keldav1.ConsumedRecord) bool { return r.GetOffset() < 0 || r.GetOffset() == math.MaxInt64 }) {
		return errors.New("an offset is out of range")
	}
	s.credits.spend(message.GetCredit())
	c := &chunk{place: place{message.GetTopic(), message.GetPartition()}, cameAt: now, records: records}
	if s.isLog() {
		s.partitions.admit(c, message.GetEpoch())
	} else {
		s.hello.LastLeaseId = max(s.hello.LastLeaseId, message.GetLeaseId())
		s.leases.admit(c, message.GetLeaseId(), message.GetLeaseLeftMs(), now)
	}
	s.backlog.push(c)
	return nil
}
