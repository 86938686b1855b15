package session

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

type place struct {
	topic     string
	partition int32
}

// sequence names records that run one at a time: those of a partition, or of a key in it.
type sequence struct {
	place
	key string
}

// chunk has the waiting records of one message.
type chunk struct {
	place
	leaseID uint64
	records []*keldav1.ConsumedRecord
}

// Job is one record for a handler. It must come back to [Session.Finish].
type Job struct {
	// Record is the record. The handler may change its content.
	Record *keldav1.ConsumedRecord

	place
	leaseID   uint64
	sequence  sequence
	isOrdered bool
	bytes     int
}

// Topic returns the topic of the record.
func (j *Job) Topic() string { return j.topic }

// Partition returns the partition of the record.
func (j *Job) Partition() int32 { return j.partition }

// backlog has the records that wait, oldest first, and counts those that run.
type backlog struct {
	mode   keldav1.GroupMode
	chunks []*chunk
	// The broker keeps the order, too, but it may deliver a record again while a handler that lost it still runs.
	busy map[sequence]bool
	// waiting and running count records; bytes is the size of both.
	waiting, running, bytes int
}

func (b *backlog) push(c *chunk) {
	if len(c.records) > 0 {
		b.chunks = append(b.chunks, c)
		b.waiting += len(c.records)
		b.bytes += c.size()
	}
}

// remove drops waiting records.
func (b *backlog) remove(matches func(*chunk) bool) {
	b.chunks = slices.DeleteFunc(b.chunks, func(c *chunk) bool {
		if !matches(c) {
			return false
		}
		b.waiting -= len(c.records)
		b.bytes -= c.size()
		return true
	})
}

// start makes a job of the oldest record that may run.
func (b *backlog) start() *Job {
	for i, c := range b.chunks {
		for j, record := range c.records {
			seq, isOrdered := b.sequenceOf(c, record)
			if isOrdered && b.busy[seq] {
				if b.mode == keldav1.GroupMode_GROUP_MODE_LOG {
					break
				}
				continue
			}
			// The records before it move up, which costs nothing in the usual case that there are none.
			copy(c.records[1:], c.records[:j])
			c.records[0] = nil
			if c.records = c.records[1:]; len(c.records) == 0 {
				b.chunks = slices.Delete(b.chunks, i, i+1)
			}
			if isOrdered {
				b.busy[seq] = true
			}
			b.waiting--
			b.running++
			return &Job{Record: record, place: c.place, leaseID: c.leaseID, sequence: seq, isOrdered: isOrdered, bytes: proto.Size(record)}
		}
	}
	return nil
}

func (b *backlog) finish(job *Job) {
	if job.isOrdered {
		delete(b.busy, job.sequence)
	}
	b.running--
	b.bytes -= job.bytes
}

func (b *backlog) sequenceOf(c *chunk, record *keldav1.ConsumedRecord) (seq sequence, isOrdered bool) {
	if b.mode == keldav1.GroupMode_GROUP_MODE_QUEUE_BY_KEY {
		key := record.GetRecord().GetKey()
		return sequence{c.place, string(key)}, key != nil
	}
	return sequence{place: c.place}, b.mode == keldav1.GroupMode_GROUP_MODE_LOG
}

func (c *chunk) size() (bytes int) {
	for _, record := range c.records {
		bytes += proto.Size(record)
	}
	return bytes
}
