package kelda

import (
	"context"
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
// keeps the producer from repeating it, such as Unauthenticated.
func (d Delivery) Wait(ctx context.Context) (Receipt, error) {
	if d.batch == nil {
		return Receipt{}, invalid("the delivery has no record: check the error of Send")
	}
	if err := d.batch.wait(ctx); err != nil {
		return Receipt{}, err
	}
	if d.batch.err != nil {
		if !d.batch.seen[d.index].Swap(true) {
			d.batch.loss.records.Add(-1)
		}
		return Receipt{}, d.batch.err
	}
	return Receipt{Partition: d.batch.partition, Offset: d.batch.baseOffset + int64(d.index)}, nil
}

// batch has records of one partition, which share one append and one result.
type batch struct {
	// id rises with the time at which batches are opened.
	id        uint64
	partition int32
	bornAt    time.Time
	// isOpen is set while the batch takes records.
	isOpen bool
	// encoded is a RecordSet in memory of the pool. From the first send on, shared counts the references to it.
	encoded []byte
	shared  mem.Buffer
	count   int
	spans   []recordSpan

	sequence int64
	// correlationID is that on the present stream, or 0.
	correlationID uint64
	// copies counts the appends that may have been written.
	copies   int
	refusals int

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

func (b *batch) resolve(baseOffset int64, err *Error) {
	for _, span := range b.spans {
		if err == nil {
			span.SetAttributes(placeAttributes(b.partition, baseOffset+int64(span.index))...)
		}
		endSpan(span, err.orNil())
	}
	if b.shared != nil {
		b.shared.Free()
	}
	b.baseOffset, b.err, b.encoded, b.shared, b.spans = baseOffset, err, nil, nil, nil
	close(b.done)
}
