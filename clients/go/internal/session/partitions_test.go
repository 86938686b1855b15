package session

import (
	"fmt"
	"testing"

	"google.golang.org/grpc/codes"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

func (r *rig) startsChange(want string) {
	r.t.Helper()
	if got := fmt.Sprint(r.StartChange()); got != want {
		r.t.Fatalf("got the change %s, want %s", got, want)
	}
}

func TestABatchHasTheRecordsOfOnePartitionAndCommitsItsEnd(t *testing.T) {
	r := logRig(t)
	r.limits.BatchRecords = 2
	assign := &keldav1.SubscribeAssign{Partitions: []*keldav1.AssignedPartition{{Epoch: 1}, {Partition: 1, Epoch: 2}}}
	r.take(&keldav1.SubscribeResponse{Event: &keldav1.SubscribeResponse_Assign{Assign: assign}})
	other := &keldav1.GroupRecords{Partition: 1, Epoch: 2, Records: []*keldav1.ConsumedRecord{{Offset: 50}}}
	r.take(&keldav1.SubscribeResponse{Event: &keldav1.SubscribeResponse_Records{Records: other}})
	r.Finish(r.starts(0), ack)
	r.sends("commit 2@1")
	r.Finish(r.starts(2), ack)
	r.sends("commit 3@1")
}

func TestNoRecordPassesAnInterruptedJob(t *testing.T) {
	r := logRig(t)
	r.Finish(r.starts(0), Verdict{Action: keldav1.SettleAction_SETTLE_ACTION_RELEASE})
	r.records(1, "a", "b", "c", "d")
	r.starts(-1)
	r.sends("")
	r.check(r.NeedsRewind())
	r.welcome(true)
	r.check(!r.NeedsRewind())
	r.records(1, "a", "b")
	r.starts(0)
}

func TestAPartitionWaitsForItsCallbacks(t *testing.T) {
	r := logRig(t)
	r.ReportChanges()
	r.startsChange("&{true [{ 0 1 false}]}")
	r.starts(-1)
	r.FinishChange()
	job := r.starts(0)
	r.revoke()
	r.startsChange("<nil>")
	r.Finish(job, ack)
	r.sends("commit 1@1")
	r.confirm(1, codes.OK)
	r.startsChange("&{false [{ 0 1 false}]}")
	r.startsChange("<nil>")
	r.sends("")
	r.FinishChange()
	r.sends("revoked")
	r.startsChange("<nil>")
}

func TestALostPartitionIsToldBeforeItsNextEpochAndAStopTellsTheRest(t *testing.T) {
	r := logRig(t)
	r.ReportChanges()
	r.StartChange()
	r.FinishChange()
	job := r.starts(0)
	r.assign(2)
	r.check(job.has(Lost))
	r.startsChange("<nil>")
	r.Finish(job, ack)
	for _, want := range []string{"&{false [{ 0 1 true}]}", "&{true [{ 0 2 false}]}"} {
		r.startsChange(want)
		r.FinishChange()
	}
	r.startsChange("<nil>")
	r.Stop()
	r.startsChange("&{false [{ 0 2 false}]}")
	r.check(!r.IsFinished())
	r.FinishChange()
	r.check(r.IsFinished())
}
