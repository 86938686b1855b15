package session

import (
	"maps"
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
	// leaseMs is the length of an extension.
	leaseMs     int64
	held        map[uint64]*lease
	settlements settlements
}

type lease struct {
	place
	// offsets has the records that wait or run, at least one.
	offsets map[int64]bool
	// From endsAt on, another member may have the records.
	endsAt time.Time
	// extendAt is when the next extension is due or, if isAsked, when it was asked for.
	extendAt time.Time
	isAsked  bool
}

func newLeases() leases { return leases{held: map[uint64]*lease{}} }

// admit notes the lease of a chunk, and leaves only the records that it did not hold already.
func (ls *leases) admit(c *chunk, leftMs int64, now time.Time) {
	if len(c.records) == 0 {
		return
	}
	l := ls.held[c.leaseID]
	if l == nil {
		left := time.Duration(leftMs) * time.Millisecond
		l = &lease{place: c.place, offsets: map[int64]bool{}, endsAt: now.Add(left), extendAt: now.Add(left / extensionsPerLease)}
		ls.held[c.leaseID] = l
	}
	c.records = slices.DeleteFunc(c.records, func(r *keldav1.ConsumedRecord) bool {
		isHeld := l.offsets[r.GetOffset()]
		l.offsets[r.GetOffset()] = true
		return isHeld
	})
}

// release returns the waiting records whose lease may have ended, or all.
func (ls *leases) release(now time.Time, all bool, b *backlog) {
	b.remove(func(c *chunk) bool {
		if l := ls.held[c.leaseID]; l == nil || !all && now.Before(l.endsAt) {
			return false
		}
		for _, record := range c.records {
			ls.settle(c.leaseID, record.GetOffset(), Verdict{Action: keldav1.SettleAction_SETTLE_ACTION_RELEASE})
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
			l.extendAt, l.isAsked = now, true
			extend := decision{l.place, id, Verdict{Action: keldav1.SettleAction_SETTLE_ACTION_EXTEND}, ls.leaseMs}
			ls.settlements.push(extend, slices.Collect(maps.Keys(l.offsets))...)
		case next.IsZero() || l.extendAt.Before(next):
			next = l.extendAt
		}
	}
	return next
}

func (ls *leases) finish(job *Job, verdict Verdict) {
	// Protobuf refuses a string that is not UTF-8, such as one that is cut within a character.
	verdict.Detail = strings.ToValidUTF8(verdict.Detail[:min(len(verdict.Detail), detailBytesMax)], "")
	ls.settle(job.leaseID, job.Record.GetOffset(), verdict)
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

func (ls *leases) settle(id uint64, offset int64, verdict Verdict) {
	// The lease is gone if the session was lost.
	l := ls.held[id]
	if l == nil || !l.offsets[offset] {
		return
	}
	ls.settlements.push(decision{place: l.place, leaseID: id, Verdict: verdict}, offset)
	if delete(l.offsets, offset); len(l.offsets) == 0 {
		delete(ls.held, id)
	}
}
