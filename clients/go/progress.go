package kelda

import (
	"maps"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// step moves a reader on in one partition.
type step struct {
	partition int32
	records   []Record
	// offsets has one for each record of a sparse batch. Otherwise it is nil, and the records are those just before nextOffset.
	offsets             []int64
	nextOffset, horizon int64
	gap                 *Gap
}

// pop removes the first record. It returns that, its offset, and the offset at which to resume after it.
func (s *step) pop() (record *Record, offset, next int64) {
	record, offset = &s.records[0], s.nextOffset-int64(len(s.records))
	if s.offsets != nil {
		offset, s.offsets = s.offsets[0], s.offsets[1:]
	}
	if s.records = s.records[1:]; len(s.records) == 0 {
		return record, offset, s.nextOffset
	}
	return record, offset, offset + 1
}

// progress knows how far the streams of a reader have come, and turns their messages into steps. It does no I/O.
type progress struct {
	first   *keldav1.ConsumeRequest
	topicID uint64
	cursors map[int32]*cursor
	// emit hands a step to the program. It reports false if the reader is closed.
	emit func(step) bool
	// lent has the records that the program reads. It takes a step only after those of the last, so two slices can take turns.
	lent, spare []Record
	lender      *lender
}

// cursor has the offsets [next, stop) that are still to be read. A later stream may end later than the first.
type cursor struct {
	next, stop int64
	// horizon is the tombstone horizon that the reader knows of.
	horizon int64
}

// request returns the request of the next stream.
func (p *progress) request() *keldav1.ConsumeRequest {
	if len(p.cursors) == 0 {
		return p.first
	}
	request := proto.CloneOf(p.first)
	request.Start, request.Partitions, request.TopicId = nil, nil, &p.topicID
	request.AllPartitions = request.AllPartitions && request.Follow
	for _, partition := range slices.Sorted(maps.Keys(p.cursors)) {
		if c := p.cursors[partition]; c.next < c.stop {
			request.Partitions = append(request.Partitions, resumeAt(partition, c.next, c.horizon))
		}
	}
	return request
}

// isComplete reports whether nothing is left to read.
func (p *progress) isComplete() bool {
	for _, c := range p.cursors {
		if c.next < c.stop {
			return false
		}
	}
	return true
}

// add takes on the partitions that are new.
func (p *progress) add(positions []*keldav1.PartitionPosition) {
	saved := map[int32]*int64{}
	for _, start := range p.first.GetPartitions() {
		saved[start.GetPartition()] = start.TombstoneHorizon
	}
	for _, position := range positions {
		if p.cursors[position.GetPartition()] != nil {
			continue
		}
		c := &cursor{next: position.GetNextOffset(), stop: position.GetEndOffset(), horizon: position.GetTombstoneHorizon()}
		if horizon := saved[position.GetPartition()]; horizon != nil {
			// A higher one counts only after the gap that reports it.
			c.horizon = *horizon
		}
		if p.first.GetFollow() {
			c.stop = math.MaxInt64
		}
		p.cursors[position.GetPartition()] = c
		p.emit(step{partition: position.GetPartition(), nextOffset: c.next, horizon: c.horizon})
	}
}

// take takes a message after the first.
func (p *progress) take(message *keldav1.ConsumeResponse) *Error {
	switch event := message.GetEvent().(type) {
	case *keldav1.ConsumeResponse_Records:
		return p.records(event.Records)
	case *keldav1.ConsumeResponse_Gap:
		return p.skip(event.Gap)
	case *keldav1.ConsumeResponse_PartitionsAdded:
		p.add(event.PartitionsAdded.GetPositions())
	case *keldav1.ConsumeResponse_Heartbeat:
		p.passAll(event.Heartbeat.GetPositions(), p.isFiltered())
	case *keldav1.ConsumeResponse_End:
		// The end may be in a hole.
		p.passAll(event.End.GetPositions(), true)
	}
	return nil
}

func (p *progress) isFiltered() bool { return p.first.GetFilter() != "" }

func (p *progress) skip(told *keldav1.ConsumeGap) *Error {
	c := p.cursors[told.GetPartition()]
	if c == nil {
		return protocolError("a gap is in a partition that the stream does not read")
	}
	if told.GetCompacted() {
		p.pass(told.GetPartition(), told.GetToOffset(), c.horizon, true)
		return nil
	}
	c.next, c.horizon = told.GetToOffset(), max(c.horizon, told.GetTombstoneHorizon())
	p.emit(step{partition: told.GetPartition(), nextOffset: c.next, horizon: c.horizon, gap: &Gap{
		Topic: p.first.GetTopic(), Partition: told.GetPartition(), FromOffset: told.GetFromOffset(), ToOffset: told.GetToOffset(),
		Damaged: told.GetDamaged(), DeletionsMissed: told.TombstoneHorizon != nil,
	}})
	return nil
}

func (p *progress) passAll(positions []*keldav1.PartitionPosition, maySkip bool) {
	for _, position := range positions {
		p.pass(position.GetPartition(), position.GetNextOffset(), position.GetTombstoneHorizon(), maySkip)
	}
}

// pass takes the position of the stream. With maySkip, it moves past offsets that a filter or compaction has left out.
func (p *progress) pass(partition int32, offset, horizon int64, maySkip bool) {
	c := p.cursors[partition]
	if c == nil {
		return
	}
	before := *c
	if c.horizon = max(c.horizon, horizon); maySkip {
		c.next = max(c.next, min(offset, c.stop))
	}
	if *c != before {
		p.emit(step{partition: partition, nextOffset: c.next, horizon: c.horizon})
	}
}

// records unpacks one batch at a time, since a small message may decompress to very much.
func (p *progress) records(message *keldav1.ConsumeRecords) *Error {
	c := p.cursors[message.GetPartition()]
	if c == nil {
		return protocolError("records are of a partition that the stream does not read")
	}
	c.horizon = max(c.horizon, message.GetTombstoneHorizon())
	for _, stored := range message.GetBatches() {
		records, err := unpack(stored.GetBatch(), p.spare, p.lender.room())
		if err != nil {
			return err
		}
		p.spare = records
		offsets, end, err := place(stored, records)
		if err != nil {
			return err
		}
		base, to := stored.GetBaseOffset(), min(c.stop, end)
		if c.next < min(base, to) && !p.isFiltered() {
			return protocolError("records are missing without a gap")
		}
		from := max(c.next, base)
		if from >= to {
			continue
		}
		first, last := int(from-base), int(to-base)
		if offsets != nil {
			first, _ = slices.BinarySearch(offsets, from)
			last, _ = slices.BinarySearch(offsets, to)
			offsets = offsets[first:last]
		}
		c.next, p.lent, p.spare = to, p.spare, p.lent
		if !p.emit(step{partition: message.GetPartition(), records: records[first:last], offsets: offsets, nextOffset: to, horizon: c.horizon}) {
			return closedError("reader")
		}
		p.lender.lend()
	}
	p.pass(message.GetPartition(), message.GetNextOffset(), c.horizon, p.isFiltered())
	return nil
}
