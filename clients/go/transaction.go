package kelda

import (
	"context"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/kelda-io/kelda/clients/go/internal/outputs"
	"github.com/kelda-io/kelda/clients/go/keldav1"
)

const transactionBytesMax = 16 << 20

// Output is a record for a topic, in a transaction.
type Output struct {
	// Topic must exist.
	Topic string
	// Record is the record.
	Record Record
	// Partition is nil to let the key of the record choose.
	Partition *int32
}

// Transaction is the argument of [Client.Transact]. [keldav1.TransactRequest] describes its fields and limits.
type Transaction struct {
	// Outputs are appended. Those with the same Topic and Partition keep their order.
	Outputs []Output
	// Conditions must all hold.
	Conditions []*keldav1.TransactCondition
	// Commits has offsets of consumer groups in [ModeLog]. A member has [Member.Transform] for these.
	Commits []*keldav1.TransactCommit
	// Acks has leased records.
	Acks []*keldav1.TransactAck
	// IdempotencyKey makes a repeat harmless, also by another process. It may be empty.
	IdempotencyKey string
	// Ordered locks the end of each partition that gets records until they are visible.
	Ordered bool
}

// Transact appends records, commits offsets and acks records if all conditions hold: all of it, or none. The result has a receipt
// for each output, with the offset -1 if the broker no longer knows it.
//
// After an unknown outcome, it repeats a transaction that has an idempotency key, a commit or an ack. Without a key, such a repeat
// fails with [ErrAlreadySettled] if the first attempt has committed. After a retryable error or the end of ctx, the transaction
// may have committed.
func (c *Client) Transact(ctx context.Context, t Transaction) (Appended, error) {
	buffer := buffers.Get(encodedSize(t.Outputs))
	defer buffers.Put(buffer)
	encoded, err := encodeOutputs(ctx, (*buffer)[:0], t.Outputs)
	if err != nil {
		return Appended{}, err
	}
	// Only plain records may have other times and traces in a repeat.
	appends, indexes := outputs.Join(encoded, t.IdempotencyKey == "")
	response, failure := c.transact(ctx, &keldav1.TransactRequest{
		Appends: appends, Conditions: t.Conditions, Commits: t.Commits, Acks: t.Acks, IdempotencyKey: t.IdempotencyKey, Ordered: t.Ordered,
	})
	if failure != nil {
		return Appended{}, failure
	}
	if len(response.GetAppends()) != len(appends) {
		return Appended{}, protocolError("a response is not about the records that were sent")
	}
	all := Appended{Receipts: make([]Receipt, len(encoded)), Duplicate: response.GetDuplicate()}
	for i, result := range response.GetAppends() {
		part, err := appendedOf(result.GetPartitions(), len(indexes[i]))
		if err != nil {
			return Appended{}, err
		}
		for place, index := range indexes[i] {
			all.Receipts[index] = part.Receipts[place]
		}
	}
	return all, nil
}

func (c *Client) transact(ctx context.Context, request *keldav1.TransactRequest) (*keldav1.TransactResponse, *Error) {
	if proto.Size(request) > transactionBytesMax {
		return nil, invalid("a transaction has at most 16 MiB: write less at a time")
	}
	isRepeatable := request.IdempotencyKey != "" || len(request.Commits)+len(request.Acks) > 0
	response := &keldav1.TransactResponse{}
	_, err := c.invoke(ctx, keldav1.TransactionService_Transact_FullMethodName, request, response, isRepeatable, withStreamCodec)
	return response, explainUnimplemented(err, "transaction")
}

// explainUnimplemented says what to do if a node lacks the service of a call.
func explainUnimplemented(err *Error, feature string) *Error {
	if err != nil && err.Code == codes.Unimplemented {
		return ignoredError(feature).because(err)
	}
	return err
}

// encodedSize estimates the buffer that outputs need. Traces and delays make it grow; limits count the bytes that were encoded.
func encodedSize(all []Output) (size int) {
	for i := range all {
		size += fieldSize(recordSize(&all[i].Record))
	}
	return min(size, transactionBytesMax)
}

// encodeOutputs puts all records into one buffer, so a batch of neighbours needs no copy.
func encodeOutputs(ctx context.Context, buffer []byte, all []Output) ([]outputs.Output, error) {
	encoded := make([]outputs.Output, len(all))
	for i, output := range all {
		to := outputs.Destination{Topic: output.Topic, Partition: outputs.ByKey}
		if output.Partition != nil {
			if to.Partition = *output.Partition; to.Partition < 0 {
				return nil, invalid("the partition of an output must be 0 or more")
			}
		}
		longer, traceHeaders, err := encodeRecord(ctx, buffer, output.Record)
		if err != nil {
			return nil, err
		}
		encoded[i] = outputs.Output{Destination: to, Encoded: longer[len(buffer):], TraceHeaders: traceHeaders}
		buffer = longer
	}
	return encoded, nil
}

// encodeRecord appends a copy with the trace of ctx, so the caller may reuse its memory.
func encodeRecord(ctx context.Context, buffer []byte, record Record) (longer []byte, traceHeaders int, err error) {
	if err := record.resolveDelay(); err != nil {
		return nil, 0, err
	}
	if err := checkFields(&record); err != nil {
		return nil, 0, err
	}
	if traced := withTrace(ctx, record); len(traced.Headers) <= recordHeadersMax {
		record, traceHeaders = traced, len(traced.Headers)-len(record.Headers)
	}
	size := recordSize(&record)
	return appendRecord(slices.Grow(buffer, fieldSize(size)), &record, size), traceHeaders, nil
}
