package session

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// offsetsMax limits the offsets of a message. At worst each is a range, and the broker takes 20,000 ranges and settlements.
const offsetsMax = 10_000

// decision is a settlement without its records.
type decision struct {
	place
	leaseID uint64
	Verdict
}

// settlement has at least one offset, because none would mean the whole lease.
type settlement struct {
	decision
	offsets []int64
}

// settlements wait to be sent, oldest first.
type settlements []settlement

func (ss *settlements) push(d decision, offsets ...int64) {
	// Only acks may pass others: an extension after a nack of its record would be refused.
	reach := 1
	if d.Action == keldav1.SettleAction_SETTLE_ACTION_ACK {
		reach = entriesMax
	}
	for i := len(*ss) - 1; i >= max(len(*ss)-reach, 0); i-- {
		if s := &(*ss)[i]; s.decision == d {
			s.offsets = append(s.offsets, offsets...)
			return
		}
	}
	*ss = append(*ss, settlement{d, offsets})
}

// take returns the settlements for one message.
func (ss *settlements) take() (taken []*keldav1.Settlement) {
	for room := offsetsMax; room > 0 && len(taken) < entriesMax && len(*ss) > 0; {
		s := &(*ss)[0]
		slices.Sort(s.offsets)
		count := min(room, len(s.offsets))
		taken = append(taken, s.message(s.offsets[:count]))
		room -= count
		if s.offsets = s.offsets[count:]; len(s.offsets) == 0 {
			*ss = (*ss)[1:]
		}
	}
	return taken
}

func (d decision) message(offsets []int64) *keldav1.Settlement {
	message := &keldav1.Settlement{Topic: d.topic, Partition: d.partition, LeaseId: d.leaseID, Action: d.Action, Detail: d.Detail}
	if d.HasDuration {
		message.DurationMs = proto.Int64(d.Duration.Milliseconds())
	}
	if d.Action == keldav1.SettleAction_SETTLE_ACTION_NACK {
		message.BatchFailed = proto.Bool(d.isOfBatch)
	}
	message.Ranges = rangesOf(offsets)
	return message
}

// rangesOf joins ascending offsets.
func rangesOf(offsets []int64) (ranges []*keldav1.OffsetRange) {
	var last *keldav1.OffsetRange
	for _, offset := range offsets {
		if last == nil || last.EndOffset < offset {
			last = &keldav1.OffsetRange{StartOffset: offset}
			ranges = append(ranges, last)
		}
		last.EndOffset = offset + 1
	}
	return ranges
}
