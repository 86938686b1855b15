package kelda

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

var t0 = time.Unix(1000, 0)

// newOutbox has batches of 100 bytes, which take two records of put.
func newOutbox() *outbox {
	return &outbox{
		accumulator: accumulator{
			batchBytes: 100, batchRecords: 10, bufferBytes: 10_000, linger: time.Second, partitionCount: 3, open: map[int32]*batch{},
		},
		deliveryTimeout: time.Minute,
		sequences:       map[int32]int64{},
		flyingTo:        map[int32][]*batch{},
		window:          100,
	}
}

func (o *outbox) put(partition int32, now time.Time) *batch {
	record := &Record{Value: make([]byte, 46)}
	return o.add(partition, record, recordSize(record), now)
}

func (o *outbox) putFull(partition int32, now time.Time) *batch {
	o.put(partition, now)
	return o.put(partition, now)
}

// sent returns partition and sequence of all that may be sent.
func (o *outbox) sent(now time.Time) string {
	var sent []string
	for b, _ := o.next(now); b != nil; b, _ = o.next(now) {
		sent = append(sent, fmt.Sprintf("%d/%d", b.partition, b.sequence))
	}
	return strings.Join(sent, " ")
}

func stored(id uint64, partition, count int32, offset int64) *keldav1.ProduceAck {
	place := &keldav1.PartitionAck{Partition: partition, RecordCount: count, BaseOffset: &offset}
	response := &keldav1.ProduceResponse{Partitions: []*keldav1.PartitionAck{place}}
	return &keldav1.ProduceAck{CorrelationId: id, Result: &keldav1.ProduceAck_Ok{Ok: response}}
}

func (o *outbox) accept(b *batch) *Error {
	return o.ack(stored(b.correlationID, b.partition, int32(b.count), 7))
}

func (o *outbox) deny(b *batch, code codes.Code, reason Reason) *Error {
	result := &keldav1.ProduceAck_Error{Error: refusal(code, reason, 0).Proto()}
	return o.ack(&keldav1.ProduceAck{CorrelationId: b.correlationID, Result: result})
}

func TestABatchLingersUnlessItIsFullOrPressed(t *testing.T) {
	o := newOutbox()
	o.put(0, t0)
	o.putFull(1, t0)
	equal(t, o.sent(t0), "1/0")
	_, dueAt := o.next(t0)
	equal(t, dueAt, t0.Add(time.Second))
	equal(t, o.sent(dueAt), "0/0")
	o.put(0, dueAt)
	o.press()
	equal(t, o.sent(dueAt), "0/1")
}

func TestRecordsWithoutAKeyFillOnePartitionAfterAnother(t *testing.T) {
	o := newOutbox()
	for range 8 {
		o.put(anyPartition, t0)
	}
	equal(t, o.sent(t0), "0/0 1/0 2/0 0/1")
}

func TestAFullBufferTakesNothingUntilAResult(t *testing.T) {
	o := newOutbox()
	o.bufferBytes = 10
	b := o.put(0, t0)
	equal(t, o.put(0, t0), nil)
	equal(t, o.sent(t0), "0/0")
	equal(t, o.accept(b), nil)
	equal(t, o.put(0, t0) != nil, true)
}

func TestALargeRecordGetsInWheneverASmallOneWould(t *testing.T) {
	o := newOutbox()
	o.put(0, t0)
	large := &Record{Value: make([]byte, o.bufferBytes)}
	equal(t, o.add(0, large, recordSize(large), t0) != nil, true)
	equal(t, o.put(0, t0), nil)
}

func TestAnAckMustAnswerAnAppendAndHaveItsPlace(t *testing.T) {
	placeless := stored(1, 0, 2, 0)
	placeless.GetOk().Partitions[0].BaseOffset = nil
	for _, ack := range []*keldav1.ProduceAck{stored(0, 0, 2, 0), stored(2, 0, 2, 0), stored(1, 1, 2, 0), stored(1, 0, 1, 0), placeless} {
		o := newOutbox()
		o.putFull(0, t0)
		o.sent(t0)
		equal(t, status.Code(o.ack(ack).orNil()), codes.Internal)
	}
}

func TestANewStreamRepeatsTheBatchesWithoutAnAckWithinItsWindow(t *testing.T) {
	o := newOutbox()
	a, b, _ := o.putFull(0, t0), o.putFull(1, t0), o.putFull(0, t0)
	equal(t, o.sent(t0), "0/0 1/0 0/1")
	o.accept(b)
	equal(t, must(Delivery{b, 1}.Wait(t.Context())), Receipt{1, 8})
	equal(t, o.deny(a, codes.Unavailable, ErrNoLeader).Retryable, true)
	o.putFull(1, t0)
	o.window = 2
	equal(t, o.restart(), 0)
	equal(t, o.sent(t0), "0/0 0/1")
	o.accept(a)
	equal(t, o.sent(t0), "1/1")
}

func TestAPartitionRunsNoFurtherAheadThanTheBrokerRemembers(t *testing.T) {
	o := newOutbox()
	first := o.putFull(0, t0)
	for range recentSequences {
		o.putFull(0, t0)
	}
	equal(t, strings.HasSuffix(o.sent(t0), " 0/31"), true)
	o.accept(o.flying[1])
	equal(t, o.sent(t0), "")
	o.accept(first)
	equal(t, o.sent(t0), "0/32")
}

func TestARefusedBatchFailsAloneAndTheRestGoesOnInANewEpoch(t *testing.T) {
	o := newOutbox()
	bad, behind, other := o.putFull(0, t0), o.putFull(0, t0), o.putFull(1, t0)
	o.sent(t0)
	later := o.putFull(0, t0)
	equal(t, o.deny(bad, codes.InvalidArgument, ErrInvalidField), nil)
	equal(t, o.deny(behind, codes.FailedPrecondition, ErrSequenceOutOfOrder), nil)
	equal(t, o.sent(t0), "")
	equal(t, o.isEpochOver(), false)
	o.accept(other)
	equal(t, o.restart(), 1)
	equal(t, o.sent(t0), "0/0 0/1")
	equal(t, behind.sequence < later.sequence && other.err == nil, true)
	is(t, bad.err, ErrInvalidField)
}

func TestABatchThatMayBeWrittenNeverMovesToANewEpoch(t *testing.T) {
	o := newOutbox()
	late, behind := o.putFull(0, t0), o.putFull(0, t0.Add(time.Second))
	o.sent(t0)
	equal(t, o.expire(t0.Add(time.Minute), silenceError(0)), t0.Add(61*time.Second))
	equal(t, late.hasResult(), true)
	equal(t, o.restart(), 0)
	equal(t, o.sent(t0), "0/1")
	o.deny(behind, codes.FailedPrecondition, ErrSequenceOutOfOrder)
	equal(t, behind.err.Code, codes.Aborted)
	equal(t, o.restart(), 1)
	equal(t, o.bytes, 0)
}

func TestABatchThatOvertakesAnotherIsRepeatedBehindIt(t *testing.T) {
	o := newOutbox()
	o.putFull(0, t0)
	second := o.putFull(0, t0)
	o.sent(t0)
	equal(t, o.deny(second, codes.FailedPrecondition, ErrSequenceOutOfOrder).Retryable, true)
	equal(t, o.restart(), 0)
	equal(t, o.sent(t0), "0/0 0/1")
}

func TestAQuotaRestartsTheDeliveryTimeout(t *testing.T) {
	o := newOutbox()
	o.put(0, t0)
	o.renewedAt = t0.Add(time.Minute)
	equal(t, o.expire(t0.Add(time.Minute), silenceError(0)), t0.Add(2*time.Minute))
}

func TestAKeyChoosesThePartitionEvenIfItIsEmpty(t *testing.T) {
	for _, key := range []string{"", "21"} {
		o, record := newOutbox(), &Record{Key: []byte(key)}
		o.partitionCount = 1000
		equal(t, o.add(anyPartition, record, recordSize(record), t0).partition, PartitionForKey(record.Key, 1000))
	}
}

func TestByDefaultAFewRecordsDoNotWaitForEachOther(t *testing.T) {
	o := newOutbox()
	o.isEager, o.window, o.bufferBytes = true, 1000, 1<<20
	for sequence := range busyRecords {
		o.put(0, t0)
		equal(t, o.sent(t0), fmt.Sprint("0/", sequence))
	}
	o.put(0, t0)
	equal(t, o.sent(t0), "")
	o.accept(o.flying[0])
	equal(t, o.sent(t0), "0/16")
}

func TestByDefaultABatchOfABusyProducerWaitsWhileAnotherIsInFlight(t *testing.T) {
	o := newOutbox()
	o.isEager, o.window, o.bufferBytes = true, 1000, 1<<20
	for range busyRecords {
		o.put(2, t0)
		o.sent(t0)
	}
	first := o.put(0, t0)
	o.press()
	equal(t, o.sent(t0), "0/0")
	o.put(0, t0)
	o.put(1, t0)
	equal(t, o.sent(t0), "")
	later := t0.Add(o.linger)
	equal(t, o.sent(later), "1/0")
	o.accept(first)
	equal(t, o.sent(later), "0/1")
	o.putFull(0, later)
	equal(t, o.sent(later), "0/2")
	o.put(0, later)
	o.press()
	equal(t, o.sent(later), "0/3")
}

func TestRecordsWithoutAKeyStayForAMomentAndWhileTheirBatchIsOpen(t *testing.T) {
	o := newOutbox()
	o.linger = 0
	var sent []string
	for _, after := range []time.Duration{0, stay - 1, stay, 2*stay - 1, time.Second, 2 * time.Second} {
		o.put(anyPartition, t0.Add(after))
		sent = append(sent, o.sent(t0.Add(after)))
	}
	equal(t, strings.Join(sent, " "), "0/0 0/1 1/0 1/1 2/0 0/2")
	equal(t, o.put(anyPartition, t0.Add(time.Minute)), o.put(anyPartition, t0.Add(time.Hour)))
}

func TestRecordsWithoutAKeyWaitForTheAckOfTheirPartitionOnlyIfThereIsNoOther(t *testing.T) {
	for partitions, want := range map[int32]string{1: "", 2: "0/16"} {
		o := newOutbox()
		o.isEager, o.partitionCount, o.window, o.bufferBytes = true, partitions, 1000, 1<<20
		for sequence := range busyRecords {
			o.put(anyPartition, t0)
			equal(t, o.sent(t0), fmt.Sprint("0/", sequence))
		}
		o.put(anyPartition, t0)
		equal(t, o.sent(t0), "")
		equal(t, o.sent(t0.Add(o.linger)), want)
	}
}

func TestManyPartitionsFillAWideWindow(t *testing.T) {
	o := newOutbox()
	o.window, o.bufferBytes = 1000, 1<<20
	for partition := range int32(300) {
		o.putFull(partition, t0)
	}
	equal(t, len(strings.Fields(o.sent(t0))), 256)
}
