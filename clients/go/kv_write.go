package kelda

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// RevisionMismatch is the state of a key whose condition has failed. [errors.As] finds it in an error that matches
// [ErrRevisionMismatch].
type RevisionMismatch struct {
	// Found says whether the key is present.
	Found bool
	// Revision is that of a present key.
	Revision int64
}

// Error returns the state of the key.
func (m *RevisionMismatch) Error() string {
	if !m.Found {
		return "the key is absent"
	}
	return fmt.Sprintf("the key has revision %d", m.Revision)
}

func mismatchOf(metadata map[string]string) *RevisionMismatch {
	revision, err := strconv.ParseInt(metadata["revision"], 10, 64)
	return &RevisionMismatch{Found: err == nil, Revision: revision}
}

// WriteOption configures a [KV.Put] or a [KV.Delete]. A write has at most one condition. If that does not hold, the write stores
// nothing and fails with [ErrRevisionMismatch].
type WriteOption func(*writeConfig)

type writeConfig struct {
	revision            *int64
	ifAbsent, ifPresent bool
	conditions          int
	ttl                 *time.Duration
	headers             []Header
}

// IfRevision is the condition that the key has this revision. 0 is a revision like any other.
func IfRevision(revision int64) WriteOption {
	return func(c *writeConfig) { c.revision, c.conditions = &revision, c.conditions+1 }
}

// IfAbsent is the condition of a put that the key is absent.
func IfAbsent() WriteOption {
	return func(c *writeConfig) { c.ifAbsent, c.conditions = true, c.conditions+1 }
}

// IfPresent is the condition that the key is present.
func IfPresent() WriteOption {
	return func(c *writeConfig) { c.ifPresent, c.conditions = true, c.conditions+1 }
}

// WithTTL makes the broker delete the key so long after a put, unless it has changed. The time must be above 0.
func WithTTL(ttl time.Duration) WriteOption {
	return func(c *writeConfig) { c.ttl = &ttl }
}

// WithHeaders adds headers to the record of a put.
func WithHeaders(headers ...Header) WriteOption {
	return func(c *writeConfig) { c.headers = slices.Concat(c.headers, headers) }
}

func newWriteConfig(options []WriteOption) (c writeConfig, err *Error) {
	switch err = apply(&c, options); {
	case err != nil:
	case c.conditions > 1:
		err = invalid("give at most one of IfRevision, IfAbsent and IfPresent")
	case c.revision != nil && *c.revision < 0:
		err = invalid("the revision is negative; for a new key, use IfAbsent")
	case c.ttl != nil && *c.ttl <= 0:
		err = invalid("give a TTL above 0")
	default:
		err = checkFields(&Record{Headers: c.headers})
	}
	return c, err
}

// Put sets the value of a key, and returns its new revision. A nil value counts as an empty one.
//
// It retries within the client's timeout, and no retry stores the value twice. After a retryable error, or if ctx ends, the value
// may be stored.
func (kv KV) Put(ctx context.Context, key string, value []byte, options ...WriteOption) (revision int64, err error) {
	ctx, span := kv.startSpan(ctx)
	defer func() { endSpan(span, err) }()
	config, failure := newWriteConfig(options)
	if failure != nil {
		return 0, failure
	}
	request := &keldav1.PutKeyRequest{Topic: kv.topic, Key: []byte(key), Value: value}
	switch {
	case config.revision != nil:
		request.Condition = &keldav1.PutKeyRequest_IfRevision{IfRevision: *config.revision}
	case config.ifAbsent:
		request.Condition = &keldav1.PutKeyRequest_IfAbsent{IfAbsent: true}
	case config.ifPresent:
		request.Condition = &keldav1.PutKeyRequest_IfPresent{IfPresent: true}
	}
	if config.ttl != nil {
		request.TtlMs = proto.Int64(max(config.ttl.Milliseconds(), 1))
	}
	put := func(headers []Header) (int64, error) {
		request.Headers = nil
		for _, header := range headers {
			request.Headers = append(request.Headers, &keldav1.Header{Key: header.Key, Value: header.Value})
		}
		return kv.write(ctx, keldav1.TableService_PutKey_FullMethodName, request, &request.Writer, &keldav1.PutKeyResponse{})
	}
	// The trace must not push the record over a limit.
	if traced := withTrace(ctx, Record{Headers: config.headers}).Headers; len(traced) > len(config.headers) && len(traced) <= recordHeadersMax {
		if revision, err = put(traced); !errors.Is(err, ErrRecordTooLarge) && !errors.Is(err, ErrBatchTooLarge) {
			return revision, err
		}
	}
	return put(config.headers)
}

// Delete appends a tombstone for a key, and returns its revision. It takes [IfRevision] or [IfPresent]; without them, it also
// succeeds for an absent key. It retries as [KV.Put] does.
func (kv KV) Delete(ctx context.Context, key string, options ...WriteOption) (revision int64, err error) {
	ctx, span := kv.startSpan(ctx)
	defer func() { endSpan(span, err) }()
	request := &keldav1.DeleteKeyRequest{Topic: kv.topic, Key: []byte(key)}
	switch config, failure := newWriteConfig(options); {
	case failure != nil:
		return 0, failure
	case config.ifAbsent || config.ttl != nil || len(config.headers) > 0:
		return 0, invalid("a delete takes no option but IfRevision or IfPresent")
	case config.revision != nil:
		request.Condition = &keldav1.DeleteKeyRequest_IfRevision{IfRevision: *config.revision}
	case config.ifPresent:
		request.Condition = &keldav1.DeleteKeyRequest_IfPresent{IfPresent: true}
	}
	return kv.write(ctx, keldav1.TableService_DeleteKey_FullMethodName, request, &request.Writer, &keldav1.DeleteKeyResponse{})
}

func (kv KV) startSpan(ctx context.Context) (context.Context, trace.Span) {
	return kv.client.tracer.Start(ctx, "send "+kv.topic, spanOptions(trace.SpanKindProducer, "send", kv.topic)...)
}

// lateRefusals, such as a lost grant or a full index, refuse only the last attempt, and say nothing of an earlier one.
var lateRefusals = []codes.Code{codes.FailedPrecondition, codes.PermissionDenied, codes.Unauthenticated}

type writeResponse interface {
	GetPartition() int32
	GetRevision() int64
}

// write sets writer, which is a field of request, and makes the call.
func (kv KV) write(ctx context.Context, method string, request proto.Message, writer **keldav1.KeyWriter, response writeResponse) (int64, error) {
	c := kv.client
	*writer = c.writers.take()
	isInDoubt, err := c.invoke(ctx, method, request, response, true)
	if refusesWriter(err) && !isInDoubt {
		// The credentials may be those of another principal now. Nothing is stored, so a new writer repeats nothing.
		*writer = newKeyWriter()
		isInDoubt, err = c.invoke(ctx, method, request, response, true)
	}
	if !refusesWriter(err) {
		c.writers.give(*writer)
	}
	if err != nil && isInDoubt && slices.Contains(lateRefusals, err.Code) {
		return 0, newError(codes.Unavailable, "an attempt may be stored, and its repeat was refused: %s", err.Message)
	}
	if err != nil {
		return 0, err
	}
	if span := trace.SpanFromContext(ctx); span.IsRecording() {
		span.SetAttributes(placeAttributes(response.GetPartition(), response.GetRevision())...)
	}
	return response.GetRevision(), nil
}
