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

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

const (
	// unconfirmedMax limits the commits and settles on their way. Further verdicts gather meanwhile, and go in one message.
	unconfirmedMax = 4
	// entriesMax limits the partitions or settlements of a message, which keeps it below 1 MiB with the longest names.
	entriesMax = 1000
)

// Limits says how much a member holds at a time.
type Limits struct {
	// Concurrency is the most jobs that run.
	Concurrency int
	// Prefetch is the most records beyond those.
	Prefetch int
	// BufferBytes is the size of all records at which the member asks for no more.
	BufferBytes int
}

// Verdict is the decision about a job. In LOG mode, anything but an ack stops the session.
type Verdict struct {
	// Action is ACK, NACK or REJECT.
	Action keldav1.SettleAction
	// Detail says why, for the dead letter.
	Detail string
}

// Session is all that a member knows, across its streams.
type Session struct {
	hello      *keldav1.SubscribeHello
	limits     Limits
	backlog    backlog
	partitions partitions
	leases     leases
	credits    credits
	// unconfirmed has commits and settles, oldest first. The first sentCount of them were sent on this stream.
	unconfirmed   []*keldav1.SubscribeRequest
	sentCount     int
	correlationID uint64
	isStopped     bool
}

// New returns a session that starts with hello, which must name the mode.
func New(hello *keldav1.SubscribeHello, limits Limits) *Session {
	s := &Session{hello: proto.CloneOf(hello), limits: limits, partitions: newPartitions(), leases: newLeases()}
	// Credit counts the compressed bytes of batches, and so would not bound the memory.
	s.hello.Format = keldav1.RecordFormat_RECORD_FORMAT_RECORDS
	s.backlog = backlog{mode: hello.GetMode(), busy: map[sequence]bool{}}
	return s
}

// Hello returns the first message of the next stream.
func (s *Session) Hello() *keldav1.SubscribeHello { return proto.CloneOf(s.hello) }

// Take takes a message of the broker. It fails if that breaks the protocol.
func (s *Session) Take(message *keldav1.SubscribeResponse, now time.Time) error {
	switch event := message.GetEvent().(type) {
	case *keldav1.SubscribeResponse_Welcome:
		s.welcome(event.Welcome)
	case *keldav1.SubscribeResponse_Records:
		return s.records(event.Records, now)
	case *keldav1.SubscribeResponse_Assign:
		s.partitions.assign(event.Assign.GetPartitions(), &s.backlog)
	case *keldav1.SubscribeResponse_Revoke:
		s.partitions.revoke(event.Revoke.GetPartitions(), &s.backlog)
	case *keldav1.SubscribeResponse_Confirm:
		return s.confirm(event.Confirm, now)
	case *keldav1.SubscribeResponse_Gap:
		s.partitions.skip(event.Gap)
	}
	return nil
}

// Tick repeats commits, extends leases, and releases records that will not start. It must come before Start. It returns when
// it has something to do again, or zero.
func (s *Session) Tick(now time.Time) time.Time {
	if s.isLog() {
		return s.partitions.repeatUnchecked(now)
	}
	// Without running jobs the member is about to leave, which releases all. Before that, they could come back to it.
	s.leases.release(now, s.isStopped && s.backlog.running > 0, &s.backlog)
	if s.isStopped && s.backlog.running == 0 {
		// It leaves after its last confirm, which each extension would put off.
		return time.Time{}
	}
	return s.leases.extend(now)
}

// Start returns the next job that may run now, or nil.
func (s *Session) Start() *Job {
	if s.isStopped || s.backlog.running >= s.limits.Concurrency {
		return nil
	}
	job := s.backlog.start()
	if job != nil {
		s.partitions.start(job)
	}
	return job
}

// Finish takes the verdict of a job.
func (s *Session) Finish(job *Job, verdict Verdict) {
	s.backlog.finish(job)
	if !s.isLog() {
		s.leases.finish(job, verdict)
		return
	}
	isDone := verdict.Action == keldav1.SettleAction_SETTLE_ACTION_ACK
	s.partitions.finish(job, isDone)
	s.isStopped = s.isStopped || !isDone
}

// Message returns the next message for the stream, or nil.
func (s *Session) Message() *keldav1.SubscribeRequest {
	if s.sentCount == len(s.unconfirmed) && s.hasVerdicts() {
		if len(s.unconfirmed) < unconfirmedMax {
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
	if done := s.partitions.revokeDone(); done != nil {
		return &keldav1.SubscribeRequest{Message: &keldav1.SubscribeRequest_RevokeDone{RevokeDone: done}}
	}
	return s.credit()
}

// Stop starts no more jobs.
func (s *Session) Stop() { s.isStopped = true }

// IsFinished reports whether the session has stopped, and the broker has confirmed the verdicts of all jobs.
func (s *Session) IsFinished() bool {
	return s.isStopped && s.backlog.running == 0 && !s.hasVerdicts() && len(s.unconfirmed) == 0 && !s.partitions.awaitAnswers()
}

func (s *Session) isLog() bool { return s.hello.Mode == keldav1.GroupMode_GROUP_MODE_LOG }

func (s *Session) hasVerdicts() bool {
	return len(s.partitions.uncommitted) > 0 || len(s.leases.settlements) > 0
}

func (s *Session) credit() *keldav1.SubscribeRequest {
	if s.isStopped {
		return nil
	}
	if credit := s.credits.grant(s.limits, &s.backlog); credit != nil {
		return &keldav1.SubscribeRequest{Message: &keldav1.SubscribeRequest_Credit{Credit: credit}}
	}
	return nil
}

// seal makes a message of the verdicts that have gathered.
func (s *Session) seal() {
	s.correlationID++
	request := &keldav1.SubscribeRequest{}
	if s.isLog() {
		commit := &keldav1.SubscribeCommit{CorrelationId: s.correlationID, Offsets: s.partitions.takeCommits()}
		request.Message = &keldav1.SubscribeRequest_Commit{Commit: commit}
	} else {
		settle := &keldav1.SubscribeSettle{CorrelationId: s.correlationID, Settlements: s.leases.settlements.take()}
		request.Message = &keldav1.SubscribeRequest_Settle{Settle: settle}
	}
	s.unconfirmed = append(s.unconfirmed, request)
}

func (s *Session) welcome(welcome *keldav1.SubscribeWelcome) {
	if !welcome.GetResumed() {
		s.backlog.remove(func(*chunk) bool { return true })
		s.partitions, s.leases, s.unconfirmed = newPartitions(), newLeases(), nil
		s.hello.LastLeaseId = 0
	}
	// A queue does not send its leases again.
	if s.isLog() {
		s.partitions.rewind(&s.backlog)
	}
	s.leases.leaseMs = int64(welcome.GetConfig().GetLeaseMs())
	s.credits, s.sentCount = credits{}, 0
	s.hello.ResumeToken = welcome.GetResumeToken()
	// An operator may change them while this member runs.
	s.hello.Topics = nil
}

func (s *Session) records(message *keldav1.GroupRecords, now time.Time) error {
	records := message.GetRecords()
	if slices.ContainsFunc(records, func(r *keldav1.ConsumedRecord) bool { return r.GetOffset() < 0 || r.GetOffset() == math.MaxInt64 }) {
		return errors.New("an offset is out of range")
	}
	s.credits.spend(message.GetCredit())
	c := &chunk{place: place{message.GetTopic(), message.GetPartition()}, leaseID: message.GetLeaseId(), records: records}
	if s.isLog() {
		s.partitions.admit(c, message.GetEpoch())
	} else {
		s.hello.LastLeaseId = max(s.hello.LastLeaseId, c.leaseID)
		s.leases.admit(c, message.GetLeaseLeftMs(), now)
	}
	s.backlog.push(c)
	return nil
}

func (s *Session) confirm(confirm *keldav1.SubscribeConfirm, now time.Time) error {
	// The ids of the unconfirmed messages are consecutive, and end with the newest.
	if s.sentCount == 0 || confirm.GetCorrelationId() != s.correlationID+1-uint64(len(s.unconfirmed)) {
		return errors.New("a confirm is out of order")
	}
	request := s.unconfirmed[0]
	s.unconfirmed = slices.Delete(s.unconfirmed, 0, 1)
	s.sentCount--
	refused := confirm.GetOutcome().GetRefusedIndexes()
	for i, settlement := range request.GetSettle().GetSettlements() {
		s.leases.confirm(settlement, slices.Contains(refused, int32(i)), now)
	}
	// The error is that of the first. The repeat tells that of the next.
	if len(refused) > 0 && isFinal(codes.Code(confirm.GetOutcome().GetError().GetCode())) {
		refused = refused[1:]
	}
	pause := retryDelay(confirm.GetOutcome())
	for i, offset := range request.GetCommit().GetOffsets() {
		s.partitions.confirm(offset, !slices.Contains(refused, int32(i)), pause, now)
	}
	return nil
}

func retryDelay(outcome *keldav1.GroupOutcome) time.Duration {
	for _, detail := range outcome.GetError().GetDetails() {
		var retry errdetails.RetryInfo
		if detail.UnmarshalTo(&retry) == nil {
			return retry.GetRetryDelay().AsDuration()
		}
	}
	return 0
}

// isFinal goes by the code, since all reasons of one code are retryable, or none is.
func isFinal(code codes.Code) bool {
	return code != codes.Unavailable && code != codes.DeadlineExceeded && code != codes.ResourceExhausted
}
