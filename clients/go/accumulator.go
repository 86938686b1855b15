package kelda

import (
	"cmp"
	"slices"
	"time"
)

// accumulator collects records in batches. A batch takes records until it is full or sent, so batches grow while the broker
// is slow. It does no I/O and reads no clock.
type accumulator struct {
	batchBytes, batchRecords, bufferBytes int
	linger                                time.Duration
	partitionCount                        int32

	// waiting has the batches that have no sequence, oldest first.
	waiting []*batch
	// open has those of them that take records, by partition.
	open map[int32]*batch
	// sticky is the partition for records without a key. They move on after a full batch, or when their stay is over and
	// their batch is sent. stickyBatch has the last of them, or is nil.
	sticky      int32
	stickyBatch *batch
	stayEndsAt  time.Time
	lastID      uint64
	// Batches up to pressedID do not linger.
	pressedID uint64
	// bytes is the size of all batches without a result.
	bytes int
	// sizeHint spares a batch most of its growing.
	sizeHint int
}

// stay is how long records without a key keep their partition. Each partition that is written costs the broker work of its own.
const stay = 10 * time.Millisecond

// anyPartition leaves the choice to the accumulator.
const anyPartition = -1

// add copies a record, whose recordSize is size, into a batch. It returns nil if the buffer is full.
func (a *accumulator) add(partition int32, r *Record, size int, now time.Time) *batch {
	// The last record may overfill the buffer. If it had to fit, small ones would keep a large one out for ever.
	if a.bytes >= a.bufferBytes {
		// Only results make room.
		a.press()
		return nil
	}
	if partition == anyPartition && r.Key != nil {
		partition = PartitionForKey(r.Key, a.partitionCount)
	}
	framed := fieldSize(size)
	b := a.batchFor(partition, framed, now)
	b.encoded = appendRecord(buffers.grow(b.encoded, len(b.encoded)+framed), r, size)
	if partition == anyPartition {
		a.stickyBatch = b
	}
	b.count++
	a.bytes += framed
	if len(b.encoded) >= a.batchBytes || b.count >= a.batchRecords {
		a.sealFull(b)
	}
	return b
}

// batchFor returns an open batch with room for so many bytes.
func (a *accumulator) batchFor(partition int32, bytes int, now time.Time) *batch {
	chosen := partition
	if partition == anyPartition {
		chosen = a.stick(now)
	}
	if b := a.open[chosen]; b != nil {
		if len(b.encoded)+bytes <= a.batchBytes {
			return b
		}
		a.sealFull(b)
		return a.batchFor(partition, bytes, now)
	}
	a.lastID++
	// The spare room of all partitions together stays within the size of the buffer, although the pool rounds up.
	room := max(bytes, min(a.sizeHint, a.bufferBytes/2/int(a.partitionCount)))
	b := &batch{id: a.lastID, partition: chosen, bornAt: now, isOpen: true, encoded: buffers.grow(nil, room), done: make(chan struct{})}
	a.open[chosen] = b
	a.waiting = append(a.waiting, b)
	return b
}

// stick returns the partition for a record without a key.
func (a *accumulator) stick(now time.Time) int32 {
	if a.stickyBatch != nil && !a.stickyBatch.isOpen && !now.Before(a.stayEndsAt) {
		a.moveOn()
	}
	if a.stickyBatch == nil {
		a.stayEndsAt = now.Add(stay)
	}
	return a.sticky
}

func (a *accumulator) moveOn() { a.sticky, a.stickyBatch = (a.sticky+1)%a.partitionCount, nil }

func (a *accumulator) sealFull(b *batch) {
	if a.seal(b); b.partition == a.sticky {
		a.moveOn()
	}
}

func (a *accumulator) seal(b *batch) {
	if !b.isOpen {
		return
	}
	b.isOpen = false
	delete(a.open, b.partition)
	a.sizeHint = min(len(b.encoded), a.batchBytes)
}

// press makes all present batches due.
func (a *accumulator) press() { a.pressedID = a.lastID }

func (a *accumulator) mayLinger(b *batch) bool { return b.id > a.pressedID && b.isOpen }

// takeDue removes the oldest batch that is due and allowed. Without one, it returns when the next is due, or zero. The batches
// of a partition leave in their order, because all but the newest are sealed.
func (a *accumulator) takeDue(now time.Time, isAllowed func(*batch) bool) (b *batch, dueAt time.Time) {
	bornBy := now.Add(-a.linger)
	for i, b := range a.waiting {
		if a.mayLinger(b) && b.bornAt.After(bornBy) {
			if dueAt.IsZero() {
				dueAt = b.bornAt.Add(a.linger)
			}
		} else if isAllowed(b) {
			a.seal(b)
			a.waiting = slices.Delete(a.waiting, i, i+1)
			return b, time.Time{}
		}
	}
	return nil, dueAt
}

// putBack returns a batch from takeDue to its place.
func (a *accumulator) putBack(b *batch) {
	i, _ := slices.BinarySearchFunc(a.waiting, b.id, func(other *batch, id uint64) int { return cmp.Compare(other.id, id) })
	a.waiting = slices.Insert(a.waiting, i, b)
}
