package kelda

import (
	"bytes"
	"slices"
	"time"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// Record is the unit of a log. Times and durations are stored in whole milliseconds.
type Record struct {
	// Key chooses the partition. Nil means no key, which differs from an empty one.
	Key []byte
	// Value is the payload. Nil means a tombstone.
	Value []byte
	// Headers keep their order, and a key may occur several times. A record has at most 64.
	Headers []Header
	// Timestamp is the time of the event. If it is zero, readers see the time at which the broker appended the record.
	Timestamp time.Time
	// DeliverAt, unless it is zero, keeps the record from queues until then. It may be as far ahead as the topic keeps
	// records, up to 366 days.
	DeliverAt time.Time
	// Delay, unless it is 0, sets DeliverAt to so long after the send, by the clock of the program. Give only one of the two.
	// A record that was read has no Delay.
	Delay time.Duration
	// TTL, unless it is 0, makes queues drop the record once it has been due for so long. A topic with a key index
	// deletes its key then, unless that has a newer record.
	TTL time.Duration
}

// Header is a header of a record.
type Header struct {
	// Key is UTF-8 of at most 255 bytes.
	Key string
	// Value is any bytes.
	Value []byte
}

// ConsumedRecord is a record that was read, and its place. The program may keep it, unless its reader has
// [WithBufferReuse]. The records of a [Reader] share the memory of their batch, so use [ConsumedRecord.Clone] if you keep a few
// of many.
type ConsumedRecord struct {
	Record
	// Topic is the topic that has the record.
	Topic string
	// Partition is the partition that has the record.
	Partition int32
	// Offset is the number of the record in its partition.
	Offset int64
	// Attempt says how many times a queue has delivered the record, this time included. Outside of queues it is 1.
	Attempt int
	// LastCause says why a queue delivers the record again. It is 0 for a first delivery, and outside of queues.
	LastCause keldav1.RedeliveryCause
	// Epoch is, in [ModeLog], that in which the member got the partition. Each later owner has a higher one, so a database can
	// use it as a fencing token. Elsewhere it is 0.
	Epoch uint64
}

// Clone returns a copy that shares no memory with r. Nil stays nil, and empty stays empty.
func (r ConsumedRecord) Clone() ConsumedRecord {
	r.Key, r.Value, r.Headers = bytes.Clone(r.Key), bytes.Clone(r.Value), slices.Clone(r.Headers)
	for i := range r.Headers {
		r.Headers[i].Value = bytes.Clone(r.Headers[i].Value)
	}
	return r
}

// Gap tells of the records in [FromOffset, ToOffset), which were deleted before they were read, or are damaged. The holes that
// compaction leaves are no gaps.
type Gap struct {
	// Topic is the topic that had the records.
	Topic string
	// Partition is the partition that had the records.
	Partition int32
	// FromOffset is the offset that was due.
	FromOffset int64
	// ToOffset is the offset at which reading goes on. It is lower than FromOffset if that was beyond the end.
	ToOffset int64
	// Damaged is set if the records are damaged, and no replica has them.
	Damaged bool
	// DeletionsMissed is set if compaction has dropped tombstones that the reader has not seen, so the program may hold keys that
	// are deleted. Such a gap is empty.
	DeletionsMissed bool
}

// Header returns the value of the first header with this key, and whether there is one.
func (r Record) Header(key string) ([]byte, bool) {
	for _, header := range r.Headers {
		if header.Key == key {
			return header.Value, true
		}
	}
	return nil, false
}

func recordFromProto(message *keldav1.LogRecord) Record {
	if message == nil {
		return Record{}
	}
	record := Record{Key: message.Key, Value: message.Value, TTL: milliseconds(message.GetTtlMs())}
	for _, header := range message.Headers {
		record.Headers = append(record.Headers, Header{Key: header.GetKey(), Value: header.GetValue()})
	}
	if message.TimestampMs != nil {
		record.Timestamp = time.UnixMilli(*message.TimestampMs)
	}
	if message.DeliverAtMs != nil {
		record.DeliverAt = time.UnixMilli(*message.DeliverAtMs)
	}
	return record
}

// milliseconds converts a duration of a message, within bounds that any time can add.
func milliseconds[T int32 | int64](ms T) time.Duration {
	const century = 100 * 365 * 24 * time.Hour
	return time.Duration(min(max(int64(ms), 0), century.Milliseconds())) * time.Millisecond
}
