package kelda

import (
	"maps"
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// step moves a reader on in one partition.
type step struct {
	partition int32
	// records are those just before nextOffset.
	records    []Record
	nextOffset int64
	gap        *Gap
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
type cursor struct{ next, stop int64 }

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
			request.Partitions = append(request.Partitions, &keldav1.PartitionStart{Partition: partition, Start: AtOffset(c.next).position})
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
	for _, position := range positions {
		if p.cursors[position.GetPartition()] != nil {
			continue
		}
		c := &cursor{next: position.GetNextOffset(), stop: position.GetEndOffset()}
		if p.first.GetFollow() {
			c.stop = math.MaxInt64
		}
		p.cursors[position.GetPartition()] = c
		p.emit(step{partition: position.GetPartition(), nextOffset: c.next})
	}
}

// take takes a message after the first.
func (p *progress) take(message *keldav1.ConsumeResponse) *Error {
	switch event := message.GetEvent().(type) {
	case *keldav1.ConsumeResponse_Records:
		return p.records(event.Records)
	case *keldav1.ConsumeResponse_Gap:
		gap := &Gap{p.first.GetTopic(), event.Gap.GetPartition(), event.Gap.GetFromOffset(), event.Gap.GetToOffset(), event.Gap.GetDamaged()}
		c := p.cursors[gap.Partition]
		if c == nil {
			return protocolError("a gap is in a partition that the stream does not read")
		}
		c.next = gap.ToOffset
		p.emit(step{partition: gap.Partition, nextOffset: c.next, gap: gap})
	case *keldav1.ConsumeResponse_PartitionsAdded:
		p.add(event.PartitionsAdded.GetPositions())
	case *keldav1.ConsumeResponse_Heartbeat:
		p.passAll(event.Heartbeat.GetPositions())
	case *keldav1.ConsumeResponse_End:
		p.passAll(event.End.GetPositions())
	}
	return nil
}

func (p *progress) passAll(positions []*keldav1.PartitionPosition) {
	for _, position := range positions {
		p.pass(position.GetPartition(), position.GetNextOffset())
	}
}

// pass moves past the records before an offset, which the filter has left out.
func (p *progress) pass(partition int32, offset int64) {
	if c := p.cursors[partition]; p.first.GetFilter() != "" && c != nil && c.next < min(offset, c.stop) {
		c.next = min(offset, c.stop)
		p.emit(step{partition: partition, nextOffset: c.next})
	}
}

// records unpacks one batch at a time, since a small message may decompress to very much.
func (p *progress) records(message *keldav1.ConsumeRecords) *Error {
	c := p.cursors[message.GetPartition()]
	if c == nil {
		return protocolError("records are of a partition that the stream does not read")
	}
	for _, stored := range message.GetBatches() {
		records, err := unpack(stored.GetBatch(), p.spare, p.lender.room())
		if err != nil {
			return err
		}
		p.spare = records
		base := stored.GetBaseOffset()
		if base < 0 || base > math.MaxInt64-batchRecordsMax {
			return protocolError("an offset is out of range")
		}
		to := min(c.stop, base+int64(len(records)))
		if c.next < min(base, to) && p.first.GetFilter() == "" {
			return protocolError("records are missing without a gap")
		}
		from := max(c.next, base)
		if from >= to {
			continue
		}
		records = records[from-base : to-base]
		for i := range records {
			if records[i].Timestamp.IsZero() {
				records[i].Timestamp = time.UnixMilli(stored.GetAppendTimeMs())
			}
		}
		c.next, p.lent, p.spare = to, p.spare, p.lent
		if !p.emit(step{partition: message.GetPartition(), records: records, nextOffset: to}) {
			return closedError("reader")
		}
		p.lender.lend()
	}
	p.pass(message.GetPartition(), message.GetNextOffset())
	return nil
}
