package session

import "github.com/kelda-io/kelda/clients/go/keldav1"

// credits is what one stream has granted and the broker has not spent; negative if it is overdrawn. Together with the
// backlog, it stays within the limits.
type credits struct{ records, bytes int64 }

func (c *credits) spend(used *keldav1.Credit) {
	c.records -= used.GetRecords()
	c.bytes -= used.GetBytes()
}

// grant returns credit for the room that is free, or nil if that is not worth a message.
func (c *credits) grant(limits Limits, b *backlog) *keldav1.Credit {
	freeRecords := int64(limits.Concurrency-len(b.running))*int64(limits.BatchRecords) + int64(limits.Prefetch-b.waiting)
	freeBytes := int64(limits.BufferBytes - b.bytes)
	if freeRecords <= 0 || freeBytes <= 0 {
		return nil
	}
	records, bytes := max(freeRecords-c.records, 0), max(freeBytes-c.bytes, 0)
	isStarved := b.waiting == 0 && min(c.records, c.bytes) <= 0
	// While records wait, large steps let the broker read many at once.
	if !isStarved && records <= int64(limits.Prefetch/2) && bytes <= int64(limits.BufferBytes/2) {
		return nil
	}
	c.records += records
	c.bytes += bytes
	return &keldav1.Credit{Records: records, Bytes: bytes}
}
