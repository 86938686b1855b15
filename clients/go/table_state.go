package kelda

import (
	"container/list"
	"slices"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// tableState has the entries of one reading of a topic from its start. It does no I/O.
type tableState struct {
	topicID     uint64
	isConnected bool
	// Each element is in the list of its partition, and has an *Entry.
	entries    map[string]*list.Element
	partitions map[int32]*tablePartition
}

type tablePartition struct {
	// The table has read up to next. It is current from end on. Retention has deleted the records before logStart.
	logStart, next, end int64
	// byRevision lets retention drop the oldest entries without a scan.
	byRevision list.List
}

func newTableState() *tableState {
	return &tableState{entries: map[string]*list.Element{}, partitions: map[int32]*tablePartition{}}
}

// apply copies the records of a step, so that no entry keeps a whole batch in memory.
func (t *tableState) apply(s step) {
	p := t.partitions[s.partition]
	if p == nil {
		p = &tablePartition{}
		t.partitions[s.partition] = p
	}
	for p.next = s.nextOffset; len(s.records) > 0; {
		record, offset, _ := s.pop()
		if record.Key == nil || offset < p.logStart {
			continue
		}
		if old := t.entries[string(record.Key)]; old != nil {
			t.remove(old)
		}
		if record.Value != nil {
			entry := &Entry{Record: ConsumedRecord{Record: *record}.Clone().Record, Partition: s.partition, Revision: offset}
			t.entries[string(record.Key)] = p.byRevision.PushBack(entry)
		}
	}
}

func (t *tableState) remove(element *list.Element) {
	entry := element.Value.(*Entry)
	t.partitions[entry.Partition].byRevision.Remove(element)
	delete(t.entries, string(entry.Key))
}

// trim drops the entries that retention has deleted.
func (t *tableState) trim(partition int32, logStart int64) {
	p := t.partitions[partition]
	if p == nil {
		return
	}
	p.logStart = max(p.logStart, logStart)
	for p.byRevision.Len() > 0 && p.byRevision.Front().Value.(*Entry).Revision < logStart {
		t.remove(p.byRevision.Front())
	}
}

// connect takes the first message of a stream, after the steps of its new partitions.
func (t *tableState) connect(started *keldav1.ConsumeStarted) {
	t.topicID, t.isConnected = started.GetTopicId(), true
	for _, position := range started.GetPositions() {
		t.partitions[position.GetPartition()].end = position.GetEndOffset()
		t.trim(position.GetPartition(), position.GetLogStartOffset())
	}
}

// observe takes a later message, before its steps.
func (t *tableState) observe(message *keldav1.ConsumeResponse) {
	if records := message.GetRecords(); records != nil {
		t.trim(records.GetPartition(), records.GetLogStartOffset())
		isSparse := func(stored *keldav1.StoredBatch) bool { return len(stored.GetHoles()) > 0 }
		if p := t.partitions[records.GetPartition()]; p != nil && slices.ContainsFunc(records.GetBatches(), isSparse) {
			// A pass may have removed a value for a newer one beyond the old end, so a present key would be missing there.
			p.end = max(p.end, records.GetEndOffset())
		}
	}
	for _, position := range message.GetHeartbeat().GetPositions() {
		t.trim(position.GetPartition(), position.GetLogStartOffset())
	}
}

func (t *tableState) isCurrent() bool {
	for _, p := range t.partitions {
		if p.next < p.end {
			return false
		}
	}
	return t.isConnected
}

// catchUp drops the entries before these bounds, and reports whether the table is current and has reached their ends.
func (t *tableState) catchUp(bounds *keldav1.ListOffsetsResponse) bool {
	if !t.isCurrent() || t.topicID != bounds.GetTopicId() {
		return false
	}
	for _, bound := range bounds.GetOffsets() {
		if p := t.partitions[bound.GetPartition()]; p == nil || p.next < bound.GetEndOffset() {
			return false
		}
		t.trim(bound.GetPartition(), bound.GetLogStartOffset())
	}
	return true
}
