package kelda

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/mem"
)

// Receipt says where a record is stored. A majority of the partition's replicas has it on disk.
type Receipt struct {
	// Partition is the partition that has the record.
	Partition int32
	// Offset is the number of the record in its partition.
	Offset int64
}

// Delivery is the result that a record will get. Only a successful [Producer.Send] returns a valid one. A program may drop it
// and rely on the error of [Producer.Flush], [Producer.Close] or [Client.Close].
type Delivery struct {
	batch *batch
	index int
}

// Done returns a channel that is closed when the record has its result.
func (d Delivery) Done() <-chan struct{} {
	if d.batch == nil {
		done := make(chan struct{})
		close(done)
		return done
	}
	return d.batch.done
}

// Wait returns the result of the record. If ctx ends first, the producer still goes on with the record.
//
// After an error, the record may have been written, whatever the code: a batch whose ack was lost fails with the error that
// keeps the producer from repeating it, such as Unauthenticated. A refusal then has the "outcome" "unknown" in its Metadata.
//
// The exception is [ErrInvalidRecord]: the record does not fit the schema, is not written, and fails alone. See [Violation].
func (d Delivery) Wait(ctx context.Context) (Receipt, error) {
	if d.batch == nil {
		return Receipt{}, invalid("the delivery has no record: check the error of Send")
	}
	if err := d.batch.wait(ctx); err != nil {
		return Receipt{}, err
	}
	offset, err := d.batch.result(d.index)
	if err != nil {
		if !d.batch.seen[d.index].Swap(true) {
			d.batch.loss.records.Add(-1)
		}
		return Receipt{}, err
	}
	return Receipt{Partition: d.batch.partition, Offset: offset}, nil
}

// batch has records of one partition, which share one append and one result.
type batch struct {
	// id rises with the time at which batches are opened.
	id        uint64
	partition int32
	bornAt    time.Time
	// advancedAt is the last time that the ack of an older batch has renewed its delivery timeout, or zero.
	advancedAt time.Time
	// isOpen is set while the batch takes records.
	isOpen bool
	// encoded is a RecordSet in memory of the pool. From the first send on, shared counts the references to it.
	encoded []byte
	shared  mem.Buffer
	count   int
	spans   []recordSpan
	// invalid has the records that were taken out, in ascending order. Count does not include them.
	invalid []invalidRecord

	sequence int64
	// correlationID is that on the present stream, or 0.
	correlationID uint64
	// copies counts the appends that may have been written.
	copies   int
	refusals int
	// resets counts the streams that were cut while they carried only this batch.
	resets int
	// sentAt is the time of the last copy, and flyingBytes all that was in flight with it.
	sentAt      time.Time
	flyingBytes int

	// done is closed after baseOffset or err is set.
	done       chan struct{}
	baseOffset int64
	err        *Error
	// After an error, loss counts each record until a Wait has seen its result.
	loss *loss
	seen []atomic.Bool
}

// recordSpan is the span of the record at index.
type recordSpan struct {
	trace.Span
	index int
}

// wait waits until the batch has its result, and fails only if ctx ends before that.
func (b *batch) wait(ctx context.Context) *Error {
	if b.hasResult() {
		return nil
	}
	select {
	case <-b.done:
		return nil
	case <-ctx.Done():
		return contextError(ctx)
	}
}

// lend returns a copy of a sealed batch with a reference of its own, since the batch may get its result while it is being sent.
func (b *batch) lend() batch {
	if b.shared == nil {
		encoded := b.encoded
		b.shared = mem.NewBuffer(&encoded, &buffers)
	}
	b.shared.Ref()
	return *b
}

func (b *batch) hasResult() bool { return isClosed(b.done) }

func isClosed(done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	default:
		return false
	}
}

// result returns the offset or the error of a record.
func (b *batch) result(index int) (int64, *Error) {
	before, isInvalid := slices.BinarySearchFunc(b.invalid, index, func(r invalidRecord, index int) int { return r.index - index })
	if isInvalid {
		return 0, b.invalid[before].err
	}
	return b.baseOffset + int64(index-before), b.err
}

// failure returns the error of some record, or nil.
func (b *batch) failure() *Error {
	if b.err == nil && len(b.invalid) > 0 {
		return b.invalid[0].err
	}
	return b.err
}

// setEncoded gives the present records back to the pool.
func (b *batch) setEncoded(encoded []byte) {
	if b.shared != nil {
		b.shared.Free()
	}
	b.encoded, b.shared = encoded, nil
}

func (b *batch) resolve(baseOffset int64, err *Error) {
	b.baseOffset, b.err = baseOffset, err
	for _, span := range b.spans {
		offset, err := b.result(span.index)
		if err == nil {
			span.SetAttributes(placeAttributes(b.partition, offset)...)
		}
		endSpan(span, err.orNil())
	}
	b.setEncoded(nil)
	b.spans = nil
	close(b.done)
}
