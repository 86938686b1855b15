package session

import (
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

func (r *rig) passes(d time.Duration) { r.now = r.now.Add(d) }

// adaptiveRig has run so many jobs, and has forgotten their settlements and credit.
func adaptiveRig(t *testing.T, jobs int, took time.Duration, verdict Verdict) *rig {
	r := newRig(t, keldav1.GroupMode_GROUP_MODE_QUEUE, 1)
	r.limits.IsAdaptive = true
	for range jobs {
		r.records(1, "a")
		job := r.starts(0)
		job.Took = took
		r.Finish(job, verdict)
	}
	r.welcome(false)
	return r
}

func TestThePrefetchFollowsTheSpeedOfTheHandlers(t *testing.T) {
	for _, c := range []struct {
		jobs     int
		took     time.Duration
		verdict  Verdict
		prefetch int64
	}{
		{0, 0, ack, 0}, {2, 0, ack, 2}, {300, 0, ack, 256}, {300, 10 * time.Millisecond, ack, 10}, {300, 101 * time.Millisecond, ack, 0},
		{300, 0, nack, 0},
	} {
		if got := adaptiveRig(t, c.jobs, c.took, c.verdict).Message().GetCredit().GetRecords() - 1; got != c.prefetch {
			t.Errorf("%v: got %d", c, got)
		}
	}
}

func TestRecordsBehindAHandlerThatTurnsSlowAreReleased(t *testing.T) {
	r := adaptiveRig(t, 10, time.Millisecond, ack)
	r.records(1, "a", "b", "c")
	r.starts(0)
	r.sends("")
	r.check(r.Tick(r.now).Sub(r.now) == 500*time.Millisecond)
	r.now = r.Tick(r.now)
	r.sends("RELEASE 1..3")
	r.records(2, "on earlier credit")
	r.sends("RELEASE 0..1")
	r.welcome(false)
	r.check(r.Message() == nil)
}

func TestAtTheExtensionLimitALeaseRunsOutAndTheRecordsBehindItAreReleased(t *testing.T) {
	r := queueRig(t, 1, "a", "b")
	r.limits.Extension, r.limits.Prefetch = 15*time.Second, 5
	job := r.starts(0)
	r.now = r.Tick(r.now)
	r.sends("EXTEND 0..2")
	r.confirm(1, codes.OK)
	r.check(len(job.signals) == 0)
	r.now = r.Tick(r.now)
	r.sends("RELEASE 1..2")
	r.confirm(2, codes.OK)
	r.check(r.now.Unix() == 1015 && job.has(Overdue) && !job.IsExcused())
	r.passes(10 * time.Second)
	r.sends("")
	r.welcome(true)
	r.check(r.Message() == nil)
	r.Finish(job, ack)
	r.sends("ACK 0..1")
}

func TestTheExtensionLimitCountsForEachRecordFromItsStart(t *testing.T) {
	r := queueRig(t, 2, "a", "b")
	r.limits.Extension = 8 * time.Second
	r.starts(0)
	r.passes(5 * time.Second)
	r.starts(1)
	r.passes(5 * time.Second)
	r.sends("EXTEND 1..2")
}

func TestALeaseThatEndsSignalsItsJob(t *testing.T) {
	r := queueRig(t, 1, "a")
	job := r.starts(0)
	r.now = r.Tick(r.now)
	r.now = r.Tick(r.now)
	r.check(!job.has(Lost) && r.now.Unix() == 1030)
	r.Tick(r.now)
	r.check(job.has(Lost))
}

func TestARecordDoesNotRunTwiceAtOnceAfterALostSession(t *testing.T) {
	r := newRig(t, keldav1.GroupMode_GROUP_MODE_QUEUE, 3)
	r.records(1, "a")
	job := r.starts(0)
	r.welcome(false)
	r.check(job.has(Lost))
	r.records(2, "a", "b")
	r.starts(1)
	r.starts(-1)
	r.sends("")
	r.now = r.Tick(r.now)
	r.sends("RELEASE 0..1")
	r.records(3, "a")
	r.Finish(job, ack)
	r.sends("")
	r.starts(0)
}

func TestABatchWaitsBrieflyAndHasOneRecordOfEachKey(t *testing.T) {
	r := queueRig(t, 1)
	r.limits.BatchRecords = 4
	r.check(r.Message().GetCredit().GetRecords() == 4)
	r.records(1, "a", "a", "b")
	r.starts(-1)
	r.check(r.Tick(r.now).Sub(r.now) == fillPause)
	r.passes(fillPause)
	r.Finish(r.starts(0), ack)
	r.sends("ACK 0..1 2..3")
}

func TestAJobFollowsAnotherWithoutATickUnlessItsLeaseHasEnded(t *testing.T) {
	r := queueRig(t, 1, "a", "b")
	r.now = r.Tick(r.now)
	r.sends("EXTEND 0..2")
	r.passes(time.Second)
	job := r.Continue(nil, r.now)
	r.check(job.startedAt.Equal(r.now) && r.Continue(nil, r.now) == nil)
	r.Finish(job, ack)
	r.passes(19 * time.Second)
	r.check(r.Continue(job, r.now) == nil)
	r.sends("ACK 0..1, RELEASE 1..2")
}

func TestAJobHasNothingOfTheOneThatItOverwrites(t *testing.T) {
	r := queueRig(t, 1, "a", "b")
	job := r.starts(0)
	r.Doubt()
	r.Finish(job, ack)
	job = r.Continue(job, r.now)
	r.check(!job.IsExcused() && len(job.Items) == 1 && job.Items[0].Record.Offset == 1)
}
