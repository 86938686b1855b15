package session

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

var (
	ack  = Verdict{Action: keldav1.SettleAction_SETTLE_ACTION_ACK}
	nack = Verdict{Action: keldav1.SettleAction_SETTLE_ACTION_NACK}
)

// rig plays the broker for a session. Leases last 30 s.
type rig struct {
	*Session
	t   *testing.T
	now time.Time
}

func newRig(t *testing.T, mode keldav1.GroupMode, concurrency int) *rig {
	r := &rig{New(&keldav1.SubscribeHello{Mode: mode}, Limits{Concurrency: concurrency, BatchRecords: 1, BufferBytes: 1000}), t, time.Unix(1000, 0)}
	r.welcome(false)
	return r
}

// logRig owns partition 0 in epoch 1, and has its records 0 to 2.
func logRig(t *testing.T) *rig {
	r := newRig(t, keldav1.GroupMode_GROUP_MODE_LOG, 4)
	r.assign(1)
	r.records(1, "a", "b", "c")
	return r
}

func queueRig(t *testing.T, concurrency int, keys ...string) *rig {
	r := newRig(t, keldav1.GroupMode_GROUP_MODE_QUEUE_BY_KEY, concurrency)
	r.records(1, keys...)
	return r
}

func (r *rig) take(message *keldav1.SubscribeResponse) {
	r.t.Helper()
	if err := r.Take(message, r.now); err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) welcome(resumed bool) {
	welcome := &keldav1.SubscribeWelcome{Resumed: resumed, ResumeToken: "token", Config: &keldav1.QueueConfig{LeaseMs: proto.Int32(30_000)}}
	r.take(&keldav1.SubscribeResponse{Event: &keldav1.SubscribeResponse_Welcome{Welcome: welcome}})
}

func (r *rig) assign(epoch uint64) {
	assign := &keldav1.SubscribeAssign{Partitions: []*keldav1.AssignedPartition{{Epoch: epoch}}}
	r.take(&keldav1.SubscribeResponse{Event: &keldav1.SubscribeResponse_Assign{Assign: assign}})
}

func (r *rig) revoke() {
	revoke := &keldav1.SubscribeRevoke{Partitions: []*keldav1.AssignedPartition{{Epoch: 1}}}
	r.take(&keldav1.SubscribeResponse{Event: &keldav1.SubscribeResponse_Revoke{Revoke: revoke}})
}

// records sends one record for each key, from offset 0 on, in an epoch or lease.
func (r *rig) records(id uint64, keys ...string) {
	records := &keldav1.GroupRecords{Epoch: id, LeaseId: id, LeaseLeftMs: 30_000, Credit: &keldav1.Credit{Records: int64(len(keys))}}
	for i, key := range keys {
		records.Records = append(records.Records, &keldav1.ConsumedRecord{Offset: int64(i), Record: &keldav1.LogRecord{Key: []byte(key)}})
	}
	r.take(&keldav1.SubscribeResponse{Event: &keldav1.SubscribeResponse_Records{Records: records}})
}

func (r *rig) confirm(id uint64, code codes.Code) {
	confirm := &keldav1.SubscribeConfirm{CorrelationId: id}
	if code != codes.OK {
		confirm.Outcome = &keldav1.GroupOutcome{RefusedIndexes: []int32{0}, Error: status.New(code, "").Proto()}
	}
	r.take(&keldav1.SubscribeResponse{Event: &keldav1.SubscribeResponse_Confirm{Confirm: confirm}})
}

// starts checks that the next job has this offset; -1 means that there is none.
func (r *rig) starts(offset int64) *Job {
	r.t.Helper()
	r.Tick(r.now)
	job := r.Start()
	if (job == nil) != (offset < 0) || job != nil && job.Items[0].Record.Offset != offset {
		r.t.Fatalf("got the job %v, want offset %d", job, offset)
	}
	return job
}

// sends checks all messages but credit.
func (r *rig) sends(want string) {
	r.t.Helper()
	r.Tick(r.now)
	var got []string
	for message := r.Message(); message != nil; message = r.Message() {
		for _, offset := range message.GetCommit().GetOffsets() {
			got = append(got, fmt.Sprintf("commit %d@%d", offset.Offset, offset.Epoch))
		}
		for _, settlement := range message.GetSettle().GetSettlements() {
			text := strings.TrimPrefix(settlement.Action.String(), "SETTLE_ACTION_")
			for _, offsets := range settlement.Ranges {
				text += fmt.Sprintf(" %d..%d", offsets.StartOffset, offsets.EndOffset)
			}
			got = append(got, text)
		}
		if message.GetRevokeDone() != nil {
			got = append(got, "revoked")
		}
	}
	if text := strings.Join(got, ", "); text != want {
		r.t.Fatalf("sent %q, want %q", text, want)
	}
}

func (r *rig) check(isTrue bool) {
	r.t.Helper()
	if !isTrue {
		r.t.Fatal("the check has failed")
	}
}

func TestAPartitionRunsOneJobAtATimeAndIsGivenUpAfterItsCommit(t *testing.T) {
	r := logRig(t)
	job := r.starts(0)
	r.starts(-1)
	r.revoke()
	r.sends("")
	r.Finish(job, ack)
	r.starts(-1)
	r.sends("commit 1@1")
	r.confirm(1, codes.OK)
	r.sends("revoked")
}

func TestAResumedSessionRepeatsItsCommitButNoRecord(t *testing.T) {
	r := logRig(t)
	r.Finish(r.starts(0), ack)
	r.sends("commit 1@1")
	r.welcome(true)
	r.sends("commit 1@1")
	r.starts(-1)
	r.assign(1)
	r.records(1, "a", "b")
	r.starts(1)
}

func TestAJobOfALostEpochBlocksItsPartitionAndCommitsNothing(t *testing.T) {
	r := logRig(t)
	job := r.starts(0)
	r.assign(2)
	r.records(1, "stale", "stale")
	r.records(2, "a")
	r.starts(-1)
	r.Finish(job, ack)
	r.sends("")
	r.Finish(r.starts(0), ack)
	r.starts(-1)
	r.sends("commit 1@2")
}

func TestAFailureStopsALogSessionWithoutACommit(t *testing.T) {
	r := logRig(t)
	r.Finish(r.starts(0), nack)
	r.starts(-1)
	r.check(r.IsFinished())
}

func TestAGapIsCommittedAfterTheRecordsBeforeIt(t *testing.T) {
	r := logRig(t)
	r.take(&keldav1.SubscribeResponse{Event: &keldav1.SubscribeResponse_Gap{Gap: &keldav1.GroupGap{FromOffset: 3, ToOffset: 50}}})
	r.sends("")
	for offset := range int64(3) {
		r.Finish(r.starts(offset), ack)
	}
	r.sends("commit 50@1")
}

func TestOnlyACommitThatWasNotCheckedIsRepeated(t *testing.T) {
	for code, want := range map[codes.Code]string{codes.Unavailable: "commit 1@1", codes.FailedPrecondition: ""} {
		r := logRig(t)
		r.Finish(r.starts(0), ack)
		r.sends("commit 1@1")
		r.confirm(1, code)
		r.sends("")
		r.now = r.now.Add(time.Second)
		r.sends(want)
	}
}

func TestAStopAndARevokeWaitForTheRepeatsOfACommitButNotForEver(t *testing.T) {
	for last, refusals := range map[codes.Code]uint64{codes.OK: 3, codes.Unavailable: 20} {
		r := logRig(t)
		r.Finish(r.starts(0), ack)
		r.revoke()
		r.Stop()
		for id := range refusals {
			r.sends("commit 1@1")
			r.confirm(id+1, codes.Unavailable)
			r.sends("")
			r.check(!r.IsFinished())
			r.now = r.Tick(r.now)
		}
		r.sends("commit 1@1")
		r.confirm(refusals+1, last)
		r.sends("revoked")
		r.check(r.IsFinished())
	}
}

func TestOtherKeysPassABusyOneWithinTheConcurrency(t *testing.T) {
	r := queueRig(t, 2, "a", "a", "b", "c")
	first, third := r.starts(0), r.starts(2)
	r.starts(-1)
	r.Finish(first, ack)
	r.Finish(r.starts(1), ack)
	r.Finish(third, nack)
	r.Finish(r.starts(3), ack)
	r.sends("ACK 0..2 3..4, NACK 2..3")
}

func TestALeaseIsExtendedWhileItsRecordsWaitOrRun(t *testing.T) {
	r := queueRig(t, 1, "a", "b")
	job := r.starts(0)
	for id := range uint64(5) {
		r.now = r.Tick(r.now)
		r.sends("EXTEND 0..2")
		r.confirm(id+1, codes.OK)
	}
	r.check(r.now.Unix() == 1050)
	r.Finish(job, ack)
	r.starts(1)
}

func TestARecordWhoseLeaseMayHaveEndedDoesNotStart(t *testing.T) {
	for code, late := range map[codes.Code]time.Duration{codes.FailedPrecondition: 0, codes.OK: 20 * time.Second} {
		r := queueRig(t, 1, "a")
		r.now = r.Tick(r.now)
		r.sends("EXTEND 0..1")
		r.now = r.now.Add(late)
		r.confirm(1, code)
		r.starts(-1)
		r.sends("RELEASE 0..1")
	}
}

func TestAStoppedSessionReleasesWhatWaitsAndEndsAfterItsConfirms(t *testing.T) {
	r := queueRig(t, 1, "a", "b")
	job := r.starts(0)
	r.Stop()
	r.sends("RELEASE 1..2")
	r.confirm(1, codes.OK)
	r.check(!r.IsFinished())
	r.Finish(job, ack)
	r.check(!r.IsFinished())
	r.sends("ACK 0..1")
	r.check(!r.IsFinished())
	r.confirm(2, codes.OK)
	r.check(r.IsFinished())
}

func TestExtensionsDoNotKeepAStoppedSessionFromEnding(t *testing.T) {
	r := queueRig(t, 1, "a")
	r.now = r.Tick(r.now)
	r.sends("EXTEND 0..1")
	r.Stop()
	// The next extension is due when the confirm comes.
	r.now = r.now.Add(11 * time.Second)
	r.confirm(1, codes.OK)
	r.sends("")
	r.check(r.IsFinished())
}

func TestALeaseThatIsSentAgainRunsOnce(t *testing.T) {
	r := queueRig(t, 2, "a")
	r.welcome(true)
	r.records(1, "a")
	r.check(r.Hello().LastLeaseId == 1 && r.Hello().ResumeToken == "token")
	r.Finish(r.starts(0), ack)
	r.starts(-1)
}

func TestAResumedQueueKeepsItsWaitingRecordsDespiteAnAssignment(t *testing.T) {
	r := queueRig(t, 1, "a", "b")
	r.assign(1)
	job := r.starts(0)
	r.welcome(true)
	r.Finish(job, ack)
	r.starts(1)
}

func TestASessionThatIsNotResumedForgetsEverything(t *testing.T) {
	r := queueRig(t, 1, "a", "b", "c")
	r.Finish(r.starts(0), ack)
	r.sends("ACK 0..1")
	job := r.starts(1)
	r.welcome(false)
	r.Finish(job, ack)
	r.starts(-1)
	r.sends("")
	r.check(r.Hello().LastLeaseId == 0)
}

func TestCreditCoversOnlyFreeRoom(t *testing.T) {
	r := newRig(t, keldav1.GroupMode_GROUP_MODE_QUEUE, 2)
	r.check(proto.Equal(r.Message().GetCredit(), &keldav1.Credit{Records: 2, Bytes: 1000}) && r.Message() == nil)
	r.records(1, "a", "b")
	job := r.starts(0)
	r.check(r.Message() == nil)
	r.Finish(job, ack)
	r.check(r.Message().GetSettle() != nil && r.Message().GetCredit().GetRecords() == 1)

	r = queueRig(t, 2, strings.Repeat("large", 200))
	r.check(r.Message() == nil)
}

func TestAConfirmOutOfOrderIsRefused(t *testing.T) {
	r := queueRig(t, 1, "a")
	r.Finish(r.starts(0), ack)
	r.sends("ACK 0..1")
	confirm := &keldav1.SubscribeResponse_Confirm{Confirm: &keldav1.SubscribeConfirm{CorrelationId: 2}}
	r.check(r.Take(&keldav1.SubscribeResponse{Event: confirm}, r.now) != nil)
}

func TestADetailIsCutBetweenCharacters(t *testing.T) {
	r := queueRig(t, 1, "a")
	r.Finish(r.starts(0), Verdict{Action: nack.Action, Detail: strings.Repeat("€", 100)})
	r.check(r.Message().GetSettle().Settlements[0].Detail == strings.Repeat("€", 85))
}

func TestSettlesStayWithinTheLimitsAndLoseNoOffset(t *testing.T) {
	for _, perLease := range []int64{10, 30_000} {
		var waiting settlements
		for i := range int64(30_000) {
			largest := decision{place{topic: strings.Repeat("t", 249)}, uint64(i / perLease), Verdict{Detail: strings.Repeat("d", 256)}}
			waiting.push(largest, 1<<62+2*i)
		}
		ranges := 0
		for len(waiting) > 0 {
			settle, before := &keldav1.SubscribeSettle{Settlements: waiting.take()}, ranges
			for _, settlement := range settle.Settlements {
				ranges += len(settlement.Ranges)
			}
			if proto.Size(settle) > 1<<20 || ranges-before+len(settle.Settlements) > 20_000 {
				t.Fatal("a message is too large")
			}
		}
		if ranges != 30_000 {
			t.Fatalf("sent %d offsets", ranges)
		}
	}
}
