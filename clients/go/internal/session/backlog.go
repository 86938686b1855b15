package session

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

type place struct {
	topic     string
	partition int32
}

// sequence names records that run one at a time: those of a partition, those of a key in it, or the deliveries of one record.
type sequence struct {
	place
	key string
	// offset is -1 unless this is one record.
	offset int64
}

// chunk has the waiting records of one message.
type chunk struct {
	place
	// lease is nil in LOG mode.
	lease   *lease
	cameAt  time.Time
	records []*keldav1.ConsumedRecord
}

// backlog has the records that wait, oldest first, and the jobs that run.
type backlog struct {
	mode   keldav1.GroupMode
	chunks []*chunk
	// The broker keeps the order, too, but it may deliver a record again while a handler that lost it still runs.
	busy    map[sequence]*Job
	running map[*Job]bool
	// waiting counts records; bytes is their size and that of the running ones.
	waiting, bytes int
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

// start fills a job with the oldest records that may run, or returns nil.
func (b *backlog) start(job *Job, recordsMax int, isPrepared func(place) bool) *Job {
	*job = Job{}
	job.Items = job.single[:0]
	for i := 0; i < len(b.chunks) && len(job.Items) < recordsMax; i++ {
		c := b.chunks[i]
		if b.isLog() && (!isPrepared(c.place) || len(job.Items) > 0 && job.Items[0].place != c.place) {
			continue
		}
		if b.fill(job, c, recordsMax); len(c.records) == 0 {
			b.chunks = slices.Delete(b.chunks, i, i+1)
			i--
		}
	}
	if len(job.Items) == 0 {
		return nil
	}
	b.waiting -= len(job.Items)
	b.running[job] = true
	return job
}

// fill moves the records of a chunk that may run into a job.
func (b *backlog) fill(job *Job, c *chunk, recordsMax int) {
	for i := 0; i < len(c.records) && len(job.Items) < recordsMax; {
		record := c.records[i]
		seq := b.sequenceOf(c, record)
		switch holder := b.busy[seq]; {
		case holder != nil && !b.isLog():
			i++
		case holder != nil && holder != job:
			return
		default:
			// The records before it move up, which costs nothing in the usual case that there are none.
			copy(c.records[1:], c.records[:i])
			c.records[0] = nil
			c.records = c.records[1:]
			b.busy[seq] = job
			job.Items = append(job.Items, Item{record, c.place, c.lease, seq, sizeOf(record)})
		}
	}
}

func (b *backlog) finish(job *Job) {
	for _, item := range job.Items {
		delete(b.busy, item.sequence)
		b.bytes -= item.bytes
	}
	delete(b.running, job)
}

func (b *backlog) signal(s Signal) {
	for job := range b.running {
		job.signal(s)
	}
}

func (b *backlog) abandoned() (jobs int) {
	for job := range b.running {
		if job.isAbandoned() {
			jobs++
		}
	}
	return jobs
}

func (b *backlog) isBehindAbandoned(c *chunk) bool {
	return slices.ContainsFunc(c.records, func(record *keldav1.ConsumedRecord) bool {
		holder := b.busy[b.sequenceOf(c, record)]
		return holder != nil && holder.isAbandoned()
	})
}

func (b *backlog) isLog() bool { return b.mode == keldav1.GroupMode_GROUP_MODE_LOG }

func (b *backlog) sequenceOf(c *chunk, record *keldav1.ConsumedRecord) sequence {
	switch key := record.GetRecord().GetKey(); {
	case b.isLog():
		return sequence{place: c.place, offset: -1}
	case b.mode == keldav1.GroupMode_GROUP_MODE_QUEUE_BY_KEY && key != nil:
		return sequence{place: c.place, key: string(key), offset: -1}
	default:
		return sequence{place: c.place, offset: record.GetOffset()}
	}
}

func (c *chunk) size() (bytes int) {
	for _, record := range c.records {
		bytes += proto.Size(record)
	}
	return bytes
}

// sizeOf returns the size that push has measured. A record does not change while it waits.
func sizeOf(record *keldav1.ConsumedRecord) int {
	return proto.MarshalOptions{UseCachedSize: true}.Size(record)
}
