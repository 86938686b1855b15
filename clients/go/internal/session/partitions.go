package session

import (
	"maps"
	"slices"
	"time"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

const (
	// repeatPause is the least time before the repeat of a commit that the broker could not check.
	repeatPause = 500 * time.Millisecond
	// patience is how long such repeats may hold up a revoke or a stop. An election takes less.
	patience = 10 * time.Second
)

// partitions has, in LOG mode, the partitions that a member owns, their commits, and the ones to give up.
type partitions struct {
	owned map[place]*owned
	// The parts of owned whose commit is still to be sent, whose commit the broker could not check, and whose revoke is
	// still to be answered.
	uncommitted, unchecked, revoking map[place]*owned
	// repeatAt is when the unchecked commits are due.
	repeatAt time.Time
	// needsRewind is set if a partition that the member keeps is halted.
	needsRewind bool
}

// owned is a partition in one epoch.
type owned struct {
	epoch, topicID uint64
	// The offsets after the records that have come, that handlers have had, and that are acked or deleted.
	received, started, done int64
	// transacted is the offset after the records that transactions have committed.
	transacted int64
	// answered is the highest commit that needs no more waiting: it is taken, refused for good, or out of patience.
	answered int64
	// uncheckedAt is the time of the first commit in a row that the broker could not check, or zero.
	uncheckedAt time.Time
	// The newest gap, from the received offset of its time on.
	gapFrom, gapTo int64
	// running is the job of this epoch, or nil.
	running *Job
	// Both hold until the next stream. A halted partition takes no records, because an interrupted job has left some undone.
	isRevoked, isHalted bool
	// isPrepared is set between the callbacks for its gain and its loss.
	isPrepared bool
}

func newPartitions() partitions {
	return partitions{
		owned: map[place]*owned{}, uncommitted: map[place]*owned{}, unchecked: map[place]*owned{}, revoking: map[place]*owned{},
	}
}

// rewind prepares for a new stream, which repeats the assignment, the revokes, and the records from the committed offsets on.
func (p *partitions) rewind(b *backlog) {
	b.remove(func(c *chunk) bool { return p.owned[c.place] != nil })
	clear(p.revoking)
	p.needsRewind = false
	for _, o := range p.owned {
		o.received, o.isRevoked, o.isHalted = o.started, false, false
	}
}

func (p *partitions) assign(all []*keldav1.AssignedPartition, b *backlog) {
	lost := p.owned
	p.owned = make(map[place]*owned, len(all))
	for _, assigned := range all {
		at := place{assigned.GetTopic(), assigned.GetPartition()}
		if old := lost[at]; old != nil && old.epoch == assigned.GetEpoch() && old.topicID == assigned.GetTopicId() {
			p.owned[at] = old
			delete(lost, at)
		} else {
			p.owned[at] = &owned{epoch: assigned.GetEpoch(), topicID: assigned.GetTopicId()}
		}
	}
	b.remove(func(c *chunk) bool { return lost[c.place] != nil })
	for at, o := range lost {
		o.running.signal(Lost)
		delete(p.uncommitted, at)
		delete(p.unchecked, at)
		delete(p.revoking, at)
	}
}

func (p *partitions) revoke(some []*keldav1.AssignedPartition, b *backlog) {
	for _, revoked := range some {
		at := place{revoked.GetTopic(), revoked.GetPartition()}
		if o := p.owned[at]; o != nil && o.epoch == revoked.GetEpoch() {
			p.revoking[at], o.isRevoked = o, true
			o.running.signal(Revoked)
		}
	}
	b.remove(func(c *chunk) bool { return p.revoking[c.place] != nil })
}

// admit leaves only the records that are this member's, and that no handler has had in this epoch.
func (p *partitions) admit(c *chunk, epoch uint64) {
	o := p.owned[c.place]
	c.records = slices.DeleteFunc(c.records, func(r *keldav1.ConsumedRecord) bool {
		return o == nil || o.epoch != epoch || o.isHalted || r.GetOffset() < o.started
	})
	if len(c.records) > 0 {
		o.received = c.records[len(c.records)-1].GetOffset() + 1
	}
}

// skip commits past deleted records, or every later owner would be told of them again. That waits for the records before
// them: if these are never processed, the next owner must be told that they are missed, too.
func (p *partitions) skip(gap *keldav1.GroupGap) {
	at := place{gap.GetTopic(), gap.GetPartition()}
	if o := p.owned[at]; o != nil {
		o.gapFrom, o.gapTo = o.received, gap.GetToOffset()
		p.passGap(at, o)
	}
}

// transacted takes note that a transaction has committed the records of a job.
func (p *partitions) transacted(job *Job) {
	if at, o := job.Items[0].place, job.owned; p.owned[at] == o {
		o.transacted = job.nextOffset()
		p.passGap(at, o)
	}
}

func (p *partitions) passGap(at place, o *owned) {
	if reached := max(o.done, o.transacted); o.gapFrom <= reached && reached < o.gapTo {
		p.commit(at, o, reached)
	}
}

// confirm takes the broker's answer to a commit. If it could not check that, pause is the delay that it asks for.
func (p *partitions) confirm(offset *keldav1.GroupOffset, isChecked bool, pause time.Duration, now time.Time) {
	at := place{offset.GetTopic(), offset.GetPartition()}
	o := p.owned[at]
	if o == nil || o.epoch != offset.GetEpoch() {
		return
	}
	if isChecked {
		o.answered, o.uncheckedAt = offset.GetOffset(), time.Time{}
		delete(p.unchecked, at)
		return
	}
	if o.uncheckedAt.IsZero() {
		o.uncheckedAt = now
	}
	if len(p.unchecked) == 0 {
		p.repeatAt = now.Add(max(pause, repeatPause))
	}
	p.unchecked[at] = o
	if p.repeatAt.Sub(o.uncheckedAt) > patience {
		o.answered = offset.GetOffset()
	}
}

// repeatUnchecked repeats the commits that are due, and returns when the next ones are, or zero.
func (p *partitions) repeatUnchecked(now time.Time) time.Time {
	if len(p.unchecked) > 0 && now.Before(p.repeatAt) {
		return p.repeatAt
	}
	maps.Copy(p.uncommitted, p.unchecked)
	clear(p.unchecked)
	return time.Time{}
}

func (o *owned) awaitsAnswer() bool { return o.answered < o.done }

func (p *partitions) awaitAnswers() bool {
	for _, o := range p.owned {
		if o.awaitsAnswer() {
			return true
		}
	}
	return false
}

func (p *partitions) start(job *Job) {
	o := p.owned[job.Items[0].place]
	o.started, o.running = job.nextOffset(), job
	job.owned, job.Epoch = o, o.epoch
}

func (p *partitions) finish(job *Job, isDone bool, b *backlog) {
	o, first := job.owned, job.Items[0]
	o.running = nil
	switch {
	case p.owned[first.place] != o:
	case isDone:
		p.commit(first.place, o, job.nextOffset())
	default:
		// The commit of a later record would pass these. The handler may have changed them, so the broker must send them again.
		b.remove(func(c *chunk) bool { return c.place == first.place })
		o.started, o.isHalted = first.Record.GetOffset(), true
		p.needsRewind = p.needsRewind || !o.isRevoked
	}
}

func (p *partitions) commit(at place, o *owned, offset int64) {
	if o.gapFrom <= offset && offset < o.gapTo {
		offset = o.gapTo
	}
	if offset > o.done {
		o.done = offset
		p.uncommitted[at] = o
	}
}

// takeCommits returns the offsets for one message.
func (p *partitions) takeCommits() (offsets []*keldav1.GroupOffset) {
	for at, o := range p.uncommitted {
		if len(offsets) == entriesMax {
			break
		}
		offsets = append(offsets, &keldav1.GroupOffset{Topic: at.topic, Partition: at.partition, Offset: o.done, Epoch: o.epoch})
		delete(p.uncommitted, at)
	}
	return offsets
}

// revokeDone gives up the revoked partitions that have no running job, no callback or transaction to come,
// and no commit that may have to be repeated.
func (p *partitions) revokeDone(told map[place]*owned, r *results) *keldav1.SubscribeRevokeDone {
	var done []*keldav1.AssignedPartition
	for at, o := range p.revoking {
		if o.running == nil && told[at] != o && !o.awaitsAnswer() && !r.holds(o) && len(done) < entriesMax {
			done = append(done, &keldav1.AssignedPartition{Topic: at.topic, Partition: at.partition, Epoch: o.epoch, TopicId: o.topicID})
			delete(p.revoking, at)
		}
	}
	if done == nil {
		return nil
	}
	return &keldav1.SubscribeRevokeDone{Partitions: done}
}
