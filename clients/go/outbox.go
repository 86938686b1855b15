package kelda

import (
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

const (
	// recentSequences is how many appends to a partition the broker recognises when they are repeated.
	recentSequences = 32
	// flyingMax keeps the batches of a slow broker large, and still lets many partitions share a sync.
	flyingMax = 256
	// busyRecords in flight make further ones wait for a common batch. With fewer, that saves little and costs a sync.
	busyRecords = 16
	// resetsMax is the number of streams that a proxy must cut at the same batch, before that counts as too large for it.
	resetsMax = 3
	// refusalsMax is the number of errors after which a batch is not late for a quota, although its repeats may use one up.
	refusalsMax = 3
	// cautiousAcks is for how many acks after invalid records a partition has one batch in flight. Otherwise each refusal would
	// waste a window.
	cautiousAcks = 32
)

// outbox gives batches their sequences and their results. It does no I/O and reads no clock.
//
// A batch keeps its sequence on every stream, so the broker recognises a repeat. One that fails leaves a hole, and its
// sequence must never be used again: a later batch could be acked as its duplicate. So the outbox gives no more sequences,
// lets the other batches that have one get their answers, and then starts over in the next epoch.
//
// A batch with invalid records is not written, and so neither are those behind it. They wait in the same way, but may use their
// sequences again.
type outbox struct {
	accumulator
	deliveryTimeout time.Duration
	isEager         bool
	// isPatient lets the delivery timeout of a batch begin anew with the ack of an older one.
	isPatient bool
	link      sendWindow

	// flying has the batches that have a sequence, in the order of sending. flyingTo has them by partition.
	flying    []*batch
	flyingTo  map[int32][]*batch
	sequences map[int32]int64
	epoch     int32
	hasHole   bool
	// isDisowned is set when the broker has refused the session itself. The next epoch then needs another.
	isDisowned bool
	// isRewound is set when a partition takes sequences back, until nothing flies. caution counts cautiousAcks down.
	isRewound bool
	caution   int
	// renewedAt is the last time that a quota has delayed the stream.
	renewedAt time.Time
	// unflushed has the failures that no flush has reported, or is nil. Unlogged has those that are not in the log yet.
	unflushed, unlogged *loss

	// Of the present stream.
	window, unacked int
	correlationID   uint64
}

// restart prepares for a new stream, and returns its epoch.
func (o *outbox) restart() int32 {
	if o.isEpochOver() {
		o.epoch++
		o.hasHole, o.isDisowned = false, false
		clear(o.sequences)
	}
	o.unacked, o.link.acked = 0, 0
	for _, b := range o.flying {
		b.correlationID = 0
	}
	return o.epoch
}

// isEpochOver reports whether further batches need a new stream.
func (o *outbox) isEpochOver() bool { return o.hasHole && len(o.flying) == 0 }

// needsSession reports whether the next stream needs a new session id.
func (o *outbox) needsSession() bool { return o.isDisowned && o.isEpochOver() }

// abandon fails all batches after a final error of the stream, and ends the epoch.
func (o *outbox) abandon(err *Error) {
	o.fail(err, func(*batch) bool { return true })
	o.hasHole = true
	o.isDisowned = o.isDisowned || err.Reason == ErrProducerFenced || err.Reason == ErrSessionNotOwned
}

// hasWork reports whether a batch has to be sent, or the epoch has to end.
func (o *outbox) hasWork() bool { return len(o.waiting) > 0 || o.unacked < len(o.flying) || o.hasHole }

// firstBytes returns the size of the oldest batch in flight, which must arrive before the next ack can come.
func (o *outbox) firstBytes() int64 {
	if len(o.flying) == 0 {
		return 0
	}
	return int64(len(o.flying[0].encoded))
}

func (o *outbox) batches() []*batch { return slices.Concat(o.flying, o.waiting) }

// next returns the batch to send now. Without one, it returns when the next is due, or zero if that is not a matter of time.
func (o *outbox) next(now time.Time) (b *batch, dueAt time.Time) {
	if o.unacked >= min(o.window, flyingMax) {
		return nil, time.Time{}
	}
	bytes, records := 0, 0
	for _, b := range o.flying {
		if b.correlationID == 0 && bytes >= o.link.limit() {
			return nil, time.Time{}
		} else if b.correlationID == 0 {
			return o.send(b, bytes, now), time.Time{}
		}
		bytes, records = bytes+len(b.encoded), records+b.count
	}
	o.isRewound = o.isRewound && len(o.flying) > 0
	if o.hasHole || o.isRewound || bytes >= o.link.limit() {
		return nil, time.Time{}
	}
	if o.isEager && records < busyRecords {
		o.press()
	}
	b, dueAt = o.takeDue(now, func(b *batch) bool {
		oldest := o.oldestFlying(b.partition)
		// Records without a key would not have waited for this ack in another partition.
		hasStayed := b == o.stickyBatch && o.partitionCount > 1
		if oldest != nil && o.isEager && o.mayLinger(b) && !hasStayed {
			return false
		}
		return oldest == nil || o.caution == 0 && o.sequences[b.partition]-oldest.sequence < recentSequences
	})
	if b == nil {
		return nil, dueAt
	}
	b.sequence = o.sequences[b.partition]
	o.sequences[b.partition]++
	o.flying = append(o.flying, b)
	o.flyingTo[b.partition] = append(o.flyingTo[b.partition], b)
	return o.send(b, bytes, now), time.Time{}
}

// send takes the bytes that are in flight before b.
func (o *outbox) send(b *batch, ahead int, now time.Time) *batch {
	b.sentAt, b.flyingBytes = now, ahead+len(b.encoded)
	o.correlationID++
	o.unacked++
	b.correlationID = o.correlationID
	b.copies++
	return b
}

func (o *outbox) oldestFlying(partition int32) *batch {
	if flying := o.flyingTo[partition]; len(flying) > 0 {
		return flying[0]
	}
	return nil
}

// land removes a batch from the flying ones.
func (o *outbox) land(b *batch) {
	isIt := func(other *batch) bool { return other == b }
	o.flying = slices.DeleteFunc(o.flying, isIt)
	o.flyingTo[b.partition] = slices.DeleteFunc(o.flyingTo[b.partition], isIt)
}

// ack takes an ack of the present stream. After an error, the stream must be given up; unless that error is retryable, all
// batches, too.
func (o *outbox) ack(ack *keldav1.ProduceAck) *Error {
	if id := ack.GetCorrelationId(); id == 0 || id > o.correlationID || o.unacked == 0 {
		return protocolError("an ack answers no append")
	}
	o.unacked--
	b := o.flyingWith(ack.GetCorrelationId())
	if b == nil {
		// It has expired.
		return nil
	}
	if ack.GetError() != nil {
		return o.refuse(b, fromStatus(ack.GetError()), ack.GetInvalidRecords())
	}
	stored := ack.GetOk().GetPartitions()
	if len(stored) != 1 || stored[0].BaseOffset == nil || stored[0].GetPartition() != b.partition || int(stored[0].GetRecordCount()) != b.count {
		return protocolError("an ack is not about the batch that was sent")
	}
	o.land(b)
	o.caution = max(o.caution-1, 0)
	o.resolve(b, stored[0].GetBaseOffset(), nil)
	return nil
}

// measure learns about the link from an ack, before [outbox.ack] takes it.
func (o *outbox) measure(ack *keldav1.ProduceAck, now time.Time) {
	b := o.flyingWith(ack.GetCorrelationId())
	if b == nil || ack.GetOk() == nil {
		return
	}
	o.link.ack(len(b.encoded), b.flyingBytes, now.Sub(b.sentAt)-milliseconds(ack.GetThrottledMs()))
	// Older batches get no more time, since their partition may be stuck. On a LAN, no batch waits long enough for this loop.
	if o.isPatient && now.Sub(b.bornAt) > ackTarget {
		for _, other := range o.batches() {
			if other.id > b.id {
				other.advancedAt = now
			}
		}
	}
}

// cut takes the failure of a stream for which the broker gave no reason, and sends less on the next.
func (o *outbox) cut(err *Error) {
	if o.unacked == 0 || len(o.flying) == 0 {
		return
	}
	o.link.cut()
	first := o.flying[0]
	if err.cause != errReset || o.link.acked > 0 || o.unacked > 1 || first.correlationID == 0 || len(first.encoded) < flyingBytesMin {
		return
	}
	if first.resets++; first.resets == resetsMax {
		refusal := tooLargeForProxy(fmt.Sprintf("a proxy cuts each stream at a batch of %d bytes", len(first.encoded)))
		o.fail(refusal, func(b *batch) bool { return b == first })
	}
}

func (o *outbox) flyingWith(correlationID uint64) *batch {
	if i := slices.IndexFunc(o.flying, func(b *batch) bool { return b.correlationID == correlationID }); i >= 0 {
		return o.flying[i]
	}
	return nil
}

// refuse takes the error of a flying batch.
func (o *outbox) refuse(b *batch, err *Error, violations []*keldav1.RecordViolation) *Error {
	b.refusals++
	if err.Retryable {
		return err
	}
	if err.Reason == ErrProducerFenced || err.Reason == ErrUnknownTopic || err.Reason == ErrTopicReplaced {
		b.copies--
		return err
	}
	isOutOfOrder := err.Reason == ErrSequenceOutOfOrder && b.sequence > 0
	if size := len(b.encoded); err.Reason == ErrInvalidRecord && b.removeInvalid(violations) {
		o.bytes -= size - len(b.encoded)
		o.sequences[b.partition], o.isRewound, o.caution = b.sequence, true, cautiousAcks
		o.recall(b)
		return nil
	}
	if isOutOfOrder && b.sequence > o.sequences[b.partition] {
		o.recall(b)
		return nil
	}
	if isOutOfOrder {
		b.copies--
		if o.oldestFlying(b.partition) != b {
			return newError(codes.Unavailable, "the broker misses an earlier batch").because(err)
		}
	}
	o.land(b)
	o.hasHole = true
	switch {
	case err.Reason == ErrSessionNotOwned:
		// The token is that of another principal now. Only a copy on an earlier stream can be written.
		o.isDisowned = true
		if b.copies--; b.copies == 0 {
			o.putBack(b)
		} else {
			o.resolve(b, 0, refusalOf(b, err))
		}
	case !isOutOfOrder:
		b.copies--
		o.resolve(b, 0, refusalOf(b, err))
	case b.copies == 0:
		// It is behind a hole, or the broker has forgotten an idle session. It is surely not written.
		o.putBack(b)
	default:
		// A copy on an earlier stream may be written, and the next epoch would not recognise it.
		o.resolve(b, 0, newError(codes.Aborted, "the outcome is not known, because an earlier batch is missing").because(err))
	}
	return nil
}

// recall takes back a batch that had invalid records, or is behind one.
func (o *outbox) recall(b *batch) {
	o.land(b)
	// A copy on an earlier stream may still arrive, and must not meet its sequence again.
	o.hasHole = o.hasHole || b.copies > 1
	b.copies, b.refusals = 0, 0
	if b.count == 0 {
		o.resolve(b, 0, nil)
	} else {
		o.putBack(b)
	}
}

// deadline returns the end of a batch's delivery timeout.
func (o *outbox) deadline(b *batch) time.Time {
	since := b.bornAt
	if b.refusals < refusalsMax {
		since = latest(since, latest(o.renewedAt, b.advancedAt))
	}
	return since.Add(o.deliveryTimeout)
}

// expire fails the batches whose deadline is at or before a time. It returns the next deadline, or zero.
func (o *outbox) expire(at time.Time, err *Error) (next time.Time) {
	o.fail(err, func(b *batch) bool {
		deadline := o.deadline(b)
		if deadline.After(at) && (next.IsZero() || deadline.Before(next)) {
			next = deadline
		}
		return !deadline.After(at)
	})
	return next
}

// fail gives err to the batches that match.
func (o *outbox) fail(err *Error, matches func(*batch) bool) {
	failed := func(b *batch) bool {
		if !matches(b) {
			return false
		}
		o.seal(b)
		o.resolve(b, 0, refusalOf(b, err))
		return true
	}
	for _, b := range slices.Clone(o.flying) {
		if failed(b) {
			o.land(b)
			o.hasHole = true
		}
	}
	o.waiting = slices.DeleteFunc(o.waiting, failed)
}

// refusalCodes are those with which a proxy refuses a stream. It gives no reason.
var refusalCodes = []codes.Code{codes.PermissionDenied, codes.Unauthenticated}

// refusalOf returns the error of a batch. A refusal says nothing of a copy that it does not answer, so it then names the doubt.
func refusalOf(b *batch, err *Error) *Error {
	if b.copies == 0 || err.Retryable || !slices.Contains(refusalCodes, err.Code) && err.Reason == "" {
		return err
	}
	marked := *err
	marked.Message += "; the record may have been written"
	marked.Metadata = map[string]string{"outcome": "unknown"}
	maps.Copy(marked.Metadata, err.Metadata)
	return &marked
}

func (o *outbox) resolve(b *batch, baseOffset int64, err *Error) {
	for _, record := range b.invalid {
		o.unflushed, o.unlogged = o.unflushed.add(1, record.err), o.unlogged.add(1, record.err)
	}
	if err != nil {
		o.unflushed, o.unlogged = o.unflushed.add(b.count, err), o.unlogged.add(b.count, err)
	}
	if err != nil || len(b.invalid) > 0 {
		b.loss, b.seen = o.unflushed, make([]atomic.Bool, b.count+len(b.invalid))
	}
	o.bytes -= len(b.encoded)
	b.resolve(baseOffset, err)
}
