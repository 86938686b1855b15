package session

import (
	"slices"
	"strings"
	"time"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

const (
	// A lease is extended after a third of its time; the rest is for a slow broker or a new stream.
	extensionsPerLease = 3
	// The broker keeps no more of a detail.
	detailBytesMax = 256
)

// leases has, in a queue, the leases that a member holds, and keeps them alive.
type leases struct {
	// length is that of an extension.
	length      time.Duration
	held        map[uint64]*lease
	settlements settlements
}

type lease struct {
	place
	id uint64
	// offsets has the records that wait or run, at least one, and whether each is still extended.
	offsets map[int64]bool
	// From endsAt on, another member may have the records.
	endsAt time.Time
	// extendAt is when the next extension is due or, if isAsked, when it was asked for.
	extendAt time.Time
	isAsked  bool
}

func newLeases() leases { return leases{held: map[uint64]*lease{}} }

// admit notes the lease of a chunk, and leaves only the records that it did not hold already.
func (ls *leases) admit(c *chunk, id uint64, leftMs int64, now time.Time) {
	if len(c.records) == 0 {
		return
	}
	l := ls.held[id]
	if l == nil {
		left := time.Duration(leftMs) * time.Millisecond
		l = &lease{place: c.place, id: id, offsets: map[int64]bool{}, endsAt: now.Add(left), extendAt: now.Add(left / extensionsPerLease)}
		ls.held[id] = l
	}
	c.lease = l
	c.records = slices.DeleteFunc(c.records, func(r *keldav1.ConsumedRecord) bool {
		_, isHeld := l.offsets[r.GetOffset()]
		if !isHeld {
			l.offsets[r.GetOffset()] = true
		}
		return isHeld
	})
}

// release gives waiting records back.
func (ls *leases) release(b *backlog, matches func(*chunk) bool) {
	b.remove(func(c *chunk) bool {
		if !matches(c) {
			return false
		}
		for _, record := range c.records {
			ls.settle(c.lease, record.GetOffset(), Verdict{Action: keldav1.SettleAction_SETTLE_ACTION_RELEASE})
		}
		return true
	})
}

// extend asks for the extensions that are due, and returns when the next one is, or zero.
func (ls *leases) extend(now time.Time) (next time.Time) {
	for id, l := range ls.held {
		switch {
		case l.isAsked:
		case !l.extendAt.After(now):
			if offsets := l.extended(); len(offsets) > 0 {
				l.extendAt, l.isAsked = now, true
				extend := Verdict{Action: keldav1.SettleAction_SETTLE_ACTION_EXTEND, Duration: ls.length, HasDuration: ls.length > 0}
				ls.settlements.push(decision{l.place, id, extend}, offsets...)
			}
		default:
			next = Earliest(next, l.extendAt)
		}
	}
	return next
}

func (l *lease) extended() (offsets []int64) {
	for offset, isExtended := range l.offsets {
		if isExtended {
			offsets = append(offsets, offset)
		}
	}
	return offsets
}

// letRunOut extends the records of a job no more. Its verdict still counts if it comes in time.
func (ls *leases) letRunOut(job *Job) {
	for _, item := range job.Items {
		item.lease.offsets[item.Record.GetOffset()] = false
	}
}

func (ls *leases) finish(job *Job, verdict Verdict) {
	// Protobuf refuses a string that is not UTF-8, such as one that is cut within a character.
	verdict.Detail = strings.ToValidUTF8(verdict.Detail[:min(len(verdict.Detail), detailBytesMax)], "")
	verdict.isOfBatch = len(job.Items) > 1 && verdict.Action == keldav1.SettleAction_SETTLE_ACTION_NACK
	for _, item := range job.Items {
		ls.settle(item.lease, item.Record.GetOffset(), verdict)
	}
}

// confirm takes the broker's answer to a settlement.
func (ls *leases) confirm(settlement *keldav1.Settlement, isRefused bool, now time.Time) {
	l := ls.held[settlement.GetLeaseId()]
	if l == nil || !l.isAsked || settlement.GetAction() != keldav1.SettleAction_SETTLE_ACTION_EXTEND {
		return
	}
	askedAt, length := l.extendAt, time.Duration(settlement.GetDurationMs())*time.Millisecond
	// Also after a refusal, which may concern only some of the records.
	l.extendAt, l.isAsked = askedAt.Add(length/extensionsPerLease), false
	// A late answer proves nothing: the broker does not refuse records that another member has settled.
	if isRefused || !now.Before(l.endsAt) {
		l.endsAt = now
	} else {
		l.endsAt = askedAt.Add(length)
	}
}

func (ls *leases) settle(l *lease, offset int64, verdict Verdict) {
	if ls.forget(l, offset) {
		ls.settlements.push(decision{place: l.place, leaseID: l.id, Verdict: verdict}, offset)
	}
}

// forget extends a record no more. It reports false if its lease has gone with a lost session.
func (ls *leases) forget(l *lease, offset int64) bool {
	if ls.held[l.id] != l {
		return false
	}
	if delete(l.offsets, offset); len(l.offsets) == 0 {
		delete(ls.held, l.id)
	}
	return true
}
