package kelda

import (
	"context"
	"iter"
	"time"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// KV reads and writes the keys of a topic that has a key index; on another topic, its calls fail with [ErrKeyIndexDisabled].
// Get, Put and Delete are linearizable. A key is any bytes, and may be empty. It is safe for concurrent use.
type KV struct {
	client *Client
	topic  string
}

// KV returns the keys of whichever topic has this name at the time of a call. It needs no closing.
func (c *Client) KV(topic string) KV { return KV{c, topic} }

// Entry is a record of a key. That of a deletion has a nil Value.
type Entry struct {
	Record
	// Partition is the partition that has the record.
	Partition int32
	// Revision is the offset of the record. Revisions start at 0, rise, and are not consecutive.
	Revision int64
	// ExpiresAt is the end of its time to live, or zero. An entry of a [Table] has [Record.TTL] instead.
	ExpiresAt time.Time
	// Expired is set for the deletion that has ended a time to live.
	Expired bool
}

// List yields the present keys that start with prefix, by partition. The broker scans the topic. A key that
// changes meanwhile may come again.
func (kv KV) List(ctx context.Context, prefix string) iter.Seq2[Entry, error] {
	return pagedEntries(func(token string, topicID *uint64) (entryPage, error) {
		request := &keldav1.ListKeysRequest{Topic: kv.topic, Prefix: []byte(prefix), PageToken: token, TopicId: topicID}
		return call[keldav1.ListKeysResponse](ctx, kv.client, keldav1.TableService_ListKeys_FullMethodName, request, true)
	})
}

// Revisions yields the records of a key since it was last absent, oldest first, as far as their revision is above after. Pass -1
// for all. On a compacted topic, a key has only its newest record.
func (kv KV) Revisions(ctx context.Context, key string, after int64) iter.Seq2[Entry, error] {
	return pagedEntries(func(token string, topicID *uint64) (entryPage, error) {
		request := &keldav1.ListKeyRevisionsRequest{Topic: kv.topic, Key: []byte(key), PageToken: token, TopicId: topicID}
		if after >= 0 {
			request.AfterRevision = &after
		}
		return call[keldav1.ListKeyRevisionsResponse](ctx, kv.client, keldav1.TableService_ListKeyRevisions_FullMethodName, request, true)
	})
}

type entryPage interface {
	GetEntries() []*keldav1.KeyEntry
	GetNextPageToken() string
	GetTopicId() uint64
}

// pagedEntries takes all pages from the topic of the first.
func pagedEntries(get func(token string, topicID *uint64) (entryPage, error)) iter.Seq2[Entry, error] {
	type bookmark struct {
		token   string
		topicID uint64
	}
	return paged(func(at bookmark) (entries []Entry, next bookmark, err error) {
		var topicID *uint64
		if at.token != "" {
			topicID = &at.topicID
		}
		page, err := get(at.token, topicID)
		for _, message := range page.GetEntries() {
			entries = append(entries, entryFromProto(message))
		}
		if token := page.GetNextPageToken(); token != "" {
			next = bookmark{token, page.GetTopicId()}
		}
		return entries, next, err
	})
}

func entryFromProto(message *keldav1.KeyEntry) Entry {
	record := &keldav1.LogRecord{Key: message.Key, Value: message.Value, Headers: message.Headers, TimestampMs: &message.TimestampMs}
	entry := Entry{Record: recordFromProto(record), Partition: message.Partition, Revision: message.GetRevision(), Expired: message.Expired}
	if entry.Key == nil {
		// Protobuf leaves an empty key out, and nil would mean none.
		entry.Key = []byte{}
	}
	if message.ExpireTimeMs != nil {
		entry.ExpiresAt = time.UnixMilli(*message.ExpireTimeMs)
	}
	return entry
}
