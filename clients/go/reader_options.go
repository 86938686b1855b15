package kelda

import (
	"maps"
	"slices"
	"time"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// Start is a place in each partition at which a reader, or a new consumer group, starts. The zero value is [Earliest].
type Start struct{ position *keldav1.StartPosition }

// Earliest is the oldest record that is still there.
func Earliest() Start { return Start{} }

// Latest is the end: only later records are read.
func Latest() Start {
	return Start{&keldav1.StartPosition{Position: &keldav1.StartPosition_Boundary{Boundary: keldav1.Boundary_BOUNDARY_LATEST}}}
}

// AtOffset is the record with this offset.
func AtOffset(offset int64) Start {
	return Start{&keldav1.StartPosition{Position: &keldav1.StartPosition_Offset{Offset: offset}}}
}

// AtTime is the first record whose timestamp is this or later, or the end if there is none.
func AtTime(t time.Time) Start {
	return Start{&keldav1.StartPosition{Position: &keldav1.StartPosition_TimestampMs{TimestampMs: t.UnixMilli()}}}
}

// ReaderOption configures a [Reader].
type ReaderOption func(*readerConfig)

type readerConfig struct {
	start            Start
	position         *Position
	partitions       []int32
	follow, skipGaps bool
	skipDamaged      bool
	reuseBuffers     bool
	filter           string
	onGap            func(Gap)
}

// WithStart sets where the reader starts. The default is [Earliest].
func WithStart(start Start) ReaderOption {
	return func(c *readerConfig) { c.start = start }
}

// WithPosition resumes at a position from [Reader.Position], and overrides [WithStart]. Partitions that were added since are
// read from their first record. If the topic was deleted and created again, the reader fails with [ErrTopicReplaced].
func WithPosition(position Position) ReaderOption {
	return func(c *readerConfig) { c.position = &position }
}

// WithPartitions reads only these partitions. By default the reader reads all, also those that are added while it follows.
func WithPartitions(partitions ...int32) ReaderOption {
	return func(c *readerConfig) { c.partitions = slices.Clone(partitions) }
}

// WithFollow waits for new records. By default the reader ends where the partitions ended when it was opened.
func WithFollow() ReaderOption {
	return func(c *readerConfig) { c.follow = true }
}

// WithFilter reads only the records for which a CEL expression is true, such as "value.total > 100". The position also moves
// past the others. The reader fails with [ErrInvalidFilter] when it opens, or with [ErrFilterFailed] at a record.
func WithFilter(filter string) ReaderOption {
	return func(c *readerConfig) { c.filter = filter }
}

// WithSkipGaps goes on at the oldest record if the one that is due has been deleted. By default the reader fails with
// [ErrOffsetOutOfRange]. [Reader.Next] calls onGap for each gap, before the records after it. With nil, it logs the gap.
//
// It also turns [ErrDeletionsMissed] into a [Gap].
func WithSkipGaps(onGap func(Gap)) ReaderOption {
	return func(c *readerConfig) { c.skipGaps, c.onGap = true, onGap }
}

// WithSkipDamaged goes on after damaged records that no replica has. By default the reader fails with [ErrCorruptData]. Each
// [Gap] goes to the function of [WithSkipGaps], or without one to the log.
func WithSkipDamaged() ReaderOption {
	return func(c *readerConfig) { c.skipDamaged = true }
}

// WithBufferReuse saves CPU time and garbage collections: the reader lends its buffers, as [bufio.Scanner.Bytes] does. The Key,
// the Value and the header values of a record are then valid only until the next call of [Reader.Next], or the next turn of a
// loop over [Reader.Records]. To keep a record, or to give it to another goroutine, call [ConsumedRecord.Clone].
//
// [Reader.Close] leaves the last record valid. The reader reuses up to four buffers of at most 4 MiB each. By default the
// program may keep every record.
func WithBufferReuse() ReaderOption {
	return func(c *readerConfig) { c.reuseBuffers = true }
}

// request returns the request of the first stream.
func (c *readerConfig) request(topic string) *keldav1.ConsumeRequest {
	request := &keldav1.ConsumeRequest{
		Topic:               topic,
		Start:               c.start.position,
		Follow:              c.follow,
		Filter:              c.filter,
		SkipDamaged:         c.skipDamaged,
		Format:              keldav1.RecordFormat_RECORD_FORMAT_BATCHES,
		HeartbeatIntervalMs: int32(heartbeatInterval.Milliseconds()),
		AllPartitions:       len(c.partitions) == 0,
		SparseBatches:       true,
		CheckDeletions:      true,
	}
	if c.skipGaps {
		request.OnOutOfRange = keldav1.OutOfRangePolicy_OUT_OF_RANGE_POLICY_EARLIEST
	}
	var offsets map[int32]int64
	if c.position != nil {
		request.Start, request.TopicId, offsets = nil, &c.position.TopicID, c.position.Offsets
	}
	partitions := c.partitions
	if request.AllPartitions {
		partitions = slices.Sorted(maps.Keys(offsets))
	}
	for _, partition := range partitions {
		start := &keldav1.PartitionStart{Partition: partition}
		if offset, ok := offsets[partition]; ok {
			start = resumeAt(partition, offset, c.position.Horizons[partition])
		}
		request.Partitions = append(request.Partitions, start)
	}
	return request
}

func resumeAt(partition int32, offset, horizon int64) *keldav1.PartitionStart {
	return &keldav1.PartitionStart{Partition: partition, Start: AtOffset(offset).position, TombstoneHorizon: &horizon}
}
