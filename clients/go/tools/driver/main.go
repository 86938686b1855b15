// Driver lets the runner of clients/conformance, whose README has the protocol, use the public API of the client.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log"
	"os"
	"sync"
	"time"

	"google.golang.org/genproto/googleapis/rpc/code"
	"google.golang.org/grpc/status"

	kelda "github.com/kelda-io/kelda/clients/go"
)

type object = map[string]any

// request has the fields of all operations.
type request struct {
	ID                             json.RawMessage
	Op, Name, Topic, Group, Prefix string
	Kind, Mode, Compression        string
	Outcome, Traceparent           string
	Position                       *string
	Schema                         string
	Servers                        []string
	Key, Batch, Status             []byte
	Records                        []record
	Outputs                        []output
	Transform                      bool
	Partitions                     int32
	Partition                      *int32
	Offset                         *int64
	Count, Job                     int
	Concurrency                    *int
	Format, Text, Binary           string
	Filter                         *string
	Undeclare                      []string
	Force                          bool
	Follow, Latest, Unwatched      bool
	Value                          []byte
	Headers                        []header
	After                          *int64
	TTLMs                          *int64  `json:"ttl_ms"`
	IfRevision                     *int64  `json:"if_revision"`
	IfAbsent                       bool    `json:"if_absent"`
	IfPresent                      bool    `json:"if_present"`
	FromEnv                        bool    `json:"from_env"`
	SkipDamaged                    bool    `json:"skip_damaged"`
	IdempotencyKey                 *string `json:"idempotency_key"`
	ExpectedOffset                 *int64  `json:"expected_offset"`
	SkipGaps                       bool    `json:"skip_gaps"`
	CAFile                         string  `json:"ca_file"`
	CertFile                       string  `json:"cert_file"`
	KeyFile                        string  `json:"key_file"`
	TokenFile                      string  `json:"token_file"`
	ReplicationFactor              int32   `json:"replication_factor"`
	PerSecond                      int64   `json:"per_second"`
	BufferBytes                    *int    `json:"buffer_bytes"`
	AttemptsMax                    *int32  `json:"attempts_max"`
	TimestampMs                    *int64  `json:"timestamp_ms"`
	TimeoutMs                      *int64  `json:"timeout_ms"`
	LingerMs                       *int64  `json:"linger_ms"`
	DeliveryTimeoutMs              *int64  `json:"delivery_timeout_ms"`
	SessionTimeoutMs               *int64  `json:"session_timeout_ms"`
	LeaseMs                        *int64  `json:"lease_ms"`
	RetryDelayMs                   *int64  `json:"retry_delay_ms"`
	ProcessingTimeoutMs            *int64  `json:"processing_timeout_ms"`
	RevokeTimeoutMs                *int64  `json:"revoke_timeout_ms"`
	ExtensionLimitMs               *int64  `json:"extension_limit_ms"`
	DelayMs                        *int64  `json:"delay_ms"`
	InstanceID                     *string `json:"instance_id"`
	PrefetchRecords                *int    `json:"prefetch_records"`
	BatchRecords                   *int    `json:"batch_records"`
	BatchBytes                     *int    `json:"batch_bytes"`
	RevertToVersion                int32   `json:"revert_to_version"`
	IfNotExists                    bool    `json:"if_not_exists"`
	ValidateOnly                   bool    `json:"validate_only"`
	FollowDeclaredFilter           bool    `json:"follow_declared_filter"`
}

type record struct {
	Key         []byte   `json:"key"`
	Value       []byte   `json:"value"`
	Headers     []header `json:"headers"`
	TimestampMs *int64   `json:"timestamp_ms"`
	DeliverAtMs *int64   `json:"deliver_at_ms,omitempty"`
	DelayMs     *int64   `json:"delay_ms,omitempty"`
	Partition   *int32   `json:"partition,omitempty"`
	Offset      *int64   `json:"offset,omitempty"`
}

type header struct {
	Key   string `json:"key"`
	Value []byte `json:"value"`
}

type driver struct {
	client *kelda.Client
	// named has producers, readers, members, watches and tables by their name, and the channels of jobs by their number.
	named sync.Map

	mu      sync.Mutex
	output  *json.Encoder
	lastJob int
}

func main() {
	d := &driver{output: json.NewEncoder(os.Stdout)}
	for input := json.NewDecoder(os.Stdin); ; {
		var r request
		if err := input.Decode(&r); err == io.EOF {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		switch r.Op {
		case "connect":
			d.answer(&r, nil, d.connect(&r))
		case "exit":
			// The library itself logs the records that this gives up.
			defer d.client.Close()
			d.answer(&r, nil, nil)
		case "member":
			// A close may follow at once, and must find it.
			go d.member(&r)()
		default:
			go func() {
				answer, err := d.run(context.Background(), &r)
				d.answer(&r, answer, err)
			}()
		}
	}
}

func (d *driver) answer(r *request, answer object, err error) {
	switch {
	case err != nil:
		d.write(object{"id": r.ID, "error": errorObject(err)})
	case answer == nil:
		d.write(object{"id": r.ID, "ok": object{}})
	default:
		d.write(object{"id": r.ID, "ok": answer})
	}
}

func (d *driver) write(line object) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.output.Encode(line); err != nil {
		log.Fatal(err)
	}
}

func errorObject(err error) object {
	answer := object{"code": code.Code(status.Code(err)).String(), "retryable": false, "message": err.Error()}
	var e *kelda.Error
	if errors.As(err, &e) {
		answer["retryable"], answer["metadata"] = e.Retryable, e.Metadata
		if e.Reason != "" {
			answer["reason"] = e.Reason
		}
		if e.RetryAfter > 0 {
			answer["retry_after_ms"] = e.RetryAfter.Milliseconds()
		}
	}
	var mismatch *kelda.RevisionMismatch
	if errors.As(err, &mismatch) && mismatch.Found {
		answer["revision"] = mismatch.Revision
	}
	var v *kelda.Violation
	if errors.As(err, &v) {
		answer["violation"] = object{"field": v.Field, "rule": v.Rule, "cause": v.Cause}
	}
	return answer
}

func (r record) native() kelda.Record {
	native := kelda.Record{Key: r.Key, Value: r.Value}
	for _, h := range r.Headers {
		native.Headers = append(native.Headers, kelda.Header(h))
	}
	if r.TimestampMs != nil {
		native.Timestamp = time.UnixMilli(*r.TimestampMs)
	}
	if r.DeliverAtMs != nil {
		native.DeliverAt = time.UnixMilli(*r.DeliverAtMs)
	}
	if r.DelayMs != nil {
		native.Delay = *duration(r.DelayMs)
	}
	return native
}

func fromRecord(native kelda.Record) record {
	r := record{Key: native.Key, Value: native.Value, Headers: []header{}}
	for _, h := range native.Headers {
		r.Headers = append(r.Headers, header{h.Key, append([]byte{}, h.Value...)})
	}
	if ms := native.Timestamp.UnixMilli(); !native.Timestamp.IsZero() {
		r.TimestampMs = &ms
	}
	return r
}

func fromConsumed(native kelda.ConsumedRecord) record {
	r := fromRecord(native.Record)
	r.Partition, r.Offset = &native.Partition, &native.Offset
	return r
}

// with adds the option for a field that is present.
func with[Option, Value any](options []Option, option func(Value) Option, value *Value) []Option {
	if value == nil {
		return options
	}
	return append(options, option(*value))
}

func duration(ms *int64) *time.Duration {
	if ms == nil {
		return nil
	}
	d := time.Duration(*ms) * time.Millisecond
	return &d
}
