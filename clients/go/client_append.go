package kelda

import (
	"context"
	"errors"
	"slices"
	"unicode/utf8"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/protobuf/proto"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

const (
	idempotencyKeyBytesMax = 255
	recordHeadersMax       = 64
)

// Appended is the result of [Client.Append] or [Client.Transact].
type Appended struct {
	// Receipts has one for each record, in their order.
	Receipts []Receipt
	// Duplicate is set if an earlier request with this idempotency key has stored all the records. The receipts are then its own.
	Duplicate bool
}

// AppendOption configures a [Client.Append].
type AppendOption func(*appendConfig)

type appendConfig struct {
	partition      *int32
	key            *string
	expectedOffset *int64
}

// WithPartition appends all records to this partition. By default the key of each record chooses, and those without a key go to
// one partition together.
func WithPartition(partition int32) AppendOption {
	return func(c *appendConfig) { c.partition = &partition }
}

// WithIdempotencyKey makes a repeat harmless, also by another process: 1 to 255 bytes that stand for this request, such as the id
// of an order. The topic remembers it for its idempotency window, by default 2 minutes. A request with this key and other records
// fails with [ErrIdempotencyKeyReused].
func WithIdempotencyKey(key string) AppendOption {
	return func(c *appendConfig) { c.key = &key }
}

// WithExpectedOffset appends only if the first record gets this offset, and otherwise fails with [ErrExpectedOffsetMismatch]. It
// needs [WithPartition].
func WithExpectedOffset(offset int64) AppendOption {
	return func(c *appendConfig) { c.expectedOffset = &offset }
}

// Append stores records with one request, and waits for the result. Those of one partition are stored next to each other, all or
// none. It keeps no order with the records of a [Producer], which is faster for a flow of records.
//
// With [WithIdempotencyKey], it repeats the request within the client's timeout. Otherwise it does so only if the request surely
// had no effect: after the codes Unavailable and DeadlineExceeded, the records may be stored. After any error, those of some
// partitions may be.
func (c *Client) Append(ctx context.Context, topic string, records []Record, options ...AppendOption) (_ Appended, err error) {
	ctx, span := c.tracer.Start(ctx, "send "+topic, spanOptions(trace.SpanKindProducer, "send", topic)...)
	defer func() { endSpan(span, err) }()
	request, failure := newAppendRequest(topic, options)
	if failure != nil {
		return Appended{}, failure
	}
	if len(records) == 0 {
		return Appended{}, invalid("an append needs at least one record")
	}
	plain, traced := slices.Clone(records), make([]Record, len(records))
	for i := range plain {
		if err := plain[i].resolveDelay(); err != nil {
			return Appended{}, err
		}
		if err := checkFields(&plain[i]); err != nil {
			return Appended{}, err
		}
		if traced[i] = withTrace(ctx, plain[i]); len(traced[i].Headers) > recordHeadersMax {
			traced[i] = plain[i]
		}
	}
	appended, err := c.produce(ctx, request, traced)
	if span.SpanContext().IsValid() && (errors.Is(err, ErrRecordTooLarge) || errors.Is(err, ErrBatchTooLarge)) {
		// The trace must not push a record over a limit.
		return c.produce(ctx, request, plain)
	}
	return appended, err
}

func newAppendRequest(topic string, options []AppendOption) (*keldav1.ProduceRequest, *Error) {
	var c appendConfig
	if err := apply(&c, options); err != nil {
		return nil, err
	}
	request := &keldav1.ProduceRequest{Topic: topic, Acks: keldav1.Acks_ACKS_QUORUM, Partition: c.partition, ExpectedOffset: c.expectedOffset}
	switch {
	case request.GetPartition() < 0 || request.GetExpectedOffset() < 0:
		return nil, invalid("the partition and the expected offset must be 0 or more")
	case c.expectedOffset != nil && c.partition == nil:
		return nil, invalid("an expected offset needs a partition: add WithPartition")
	case c.key == nil:
	case *c.key == "" || len(*c.key) > idempotencyKeyBytesMax || !utf8.ValidString(*c.key):
		return nil, invalid("an idempotency key must be UTF-8 of 1 to %d bytes", idempotencyKeyBytesMax)
	default:
		request.IdempotencyKey = *c.key
	}
	return request, nil
}

func (c *Client) produce(ctx context.Context, request *keldav1.ProduceRequest, records []Record) (Appended, error) {
	var encoded []byte
	for i := range records {
		encoded = appendRecord(encoded, &records[i], recordSize(&records[i]))
	}
	set := &keldav1.RecordSet{}
	if err := proto.Unmarshal(encoded, set); err != nil {
		return Appended{}, invalid("cannot encode the records: %v", err)
	}
	request.Payload = &keldav1.ProduceRequest_RecordSet{RecordSet: set}
	isRepeatable := request.IdempotencyKey != ""
	response, err := call[keldav1.ProduceResponse](ctx, c, keldav1.ProduceService_Produce_FullMethodName, request, isRepeatable)
	if err != nil {
		return Appended{}, err
	}
	return appendedOf(response.GetPartitions(), len(records))
}

// appendedOf gives each record its place in the share of its partition.
func appendedOf(shares []*keldav1.PartitionAck, records int) (Appended, error) {
	appended, placed := Appended{Receipts: make([]Receipt, records), Duplicate: true}, 0
	for _, share := range shares {
		appended.Duplicate = appended.Duplicate && share.GetDuplicate()
		for i := range int(share.GetRecordCount()) {
			index := i
			if i < len(share.GetRecordIndexes()) {
				index = int(share.RecordIndexes[i])
			}
			if index < 0 || index >= records {
				return Appended{}, protocolError("a response names a record that was not sent")
			}
			appended.Receipts[index] = Receipt{Partition: share.GetPartition(), Offset: share.GetBaseOffset() + int64(i)}
			if share.BaseOffset == nil {
				appended.Receipts[index].Offset = -1
			}
			placed++
		}
	}
	if placed != records {
		return Appended{}, protocolError("a response is not about the records that were sent")
	}
	return appended, nil
}
