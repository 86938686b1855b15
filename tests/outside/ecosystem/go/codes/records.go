package main

import (
	"encoding/binary"
	"hash/crc32"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

var now = time.Now().UnixMilli()

// batch returns the field Records with one batch, whose length and checksum are right. By default it has one record.
func batch(changes set, records ...kmsg.Record) set {
	if records == nil {
		records = []kmsg.Record{{Value: []byte("value")}}
	}
	var body []byte
	for at, record := range records {
		record.OffsetDelta += int32(at)
		record.Length = int32(len(record.AppendTo(nil)) - 1)
		body = record.AppendTo(body)
	}
	var whole kmsg.RecordBatch
	build(&whole, set{
		"Magic": 2, "PartitionLeaderEpoch": -1, "ProducerID": -1, "ProducerEpoch": -1, "FirstSequence": -1, "Records": body,
		"FirstTimestamp": now, "MaxTimestamp": now, "NumRecords": len(records), "LastOffsetDelta": len(records) - 1,
	}.with(changes))
	const lengthAt, checksumAt = 8, 17
	bytes := whole.AppendTo(nil)
	binary.BigEndian.PutUint32(bytes[lengthAt:], uint32(len(bytes[lengthAt+4:])))
	binary.BigEndian.PutUint32(bytes[checksumAt:], crc32.Checksum(bytes[checksumAt+4:], crc32.MakeTable(crc32.Castagnoli)))
	return set{"Records": bytes}
}

func (b *broker) produce(topic string) api {
	return b.api(kmsg.Produce, 9, batch(nil).with(set{"Topic": topic, "Acks": -1, "TimeoutMillis": timeoutMillis}))
}

func (b *broker) fetch(topic string) api {
	return b.api(kmsg.Fetch, 12, set{"Topic": topic, "ReplicaID": -1, "PartitionMaxBytes": 1 << 20})
}

func (b *broker) listOffsets() api {
	return b.api(kmsg.ListOffsets, 7, set{"ReplicaID": -1, "Timestamp": -1})
}

// filled creates a topic with three records, of which the second has the highest timestamp.
func (b *broker) filled(name string) string {
	records := []kmsg.Record{{}, {TimestampDelta64: 20}, {TimestampDelta64: 10}}
	b.produce(b.topic(name, nil)).ask("valid, "+name, batch(set{"MaxTimestamp": now + 20}, records...))
	return name
}

// misaddressed has the cases of every API that names partitions.
func misaddressed(a api) {
	a.ask("unknown topic", set{"Topic": "missing"})
	a.ask("invalid name", set{"Topic": "a b"})
	a.ask("unknown partition", set{"Partition": 9})
	a.ask("negative partition", set{"Partition": -1})
	a.ask("one known and one unknown partition", set{"Partitions": []set{{}, {"Partition": 9}}})
}

func producing(b *broker) {
	produce := b.produce(b.topic("produced", nil))
	produce.ask("valid", nil)
	produce.ask("version 3", set{"Version": 3})
	produce.ask("acks 1", set{"Acks": 1})
	produce.ask("null header value", batch(nil, kmsg.Record{Headers: []kmsg.Header{{Key: "a"}}}))
	produce.ask("no timestamp", batch(set{"FirstTimestamp": -1, "MaxTimestamp": -1}))
	misaddressed(produce)
	produce.ask("65 headers", batch(nil, kmsg.Record{Headers: slices.Repeat([]kmsg.Header{{Key: "a"}}, 65)}))
	produce.ask("header key of 256 bytes", batch(nil, kmsg.Record{Headers: []kmsg.Header{{Key: strings.Repeat("a", 256)}}}))
	produce.ask("version 2", set{"Version": 2})
	produce.ask("acks 2", set{"Acks": 2})
	produce.ask("acks 0 and an unknown topic", set{"Acks": 0, "Topic": "missing"})

	valid := batch(nil)["Records"].([]byte)
	cut := valid[:len(valid)-1]
	produce.ask("no batch", set{"Records": []byte{}})
	produce.ask("truncated batch", set{"Records": cut})
	produce.ask("wrong checksum", set{"Records": slices.Concat(cut, []byte{1})})
	produce.ask("two batches", set{"Records": slices.Concat(valid, valid)})
	produce.ask("empty batch", batch(nil, []kmsg.Record{}...))
	produce.ask("magic 1", batch(set{"Magic": 1}))
	produce.ask("magic 3", batch(set{"Magic": 3}))
	produce.ask("count too high", batch(set{"NumRecords": 2, "LastOffsetDelta": 1}))
	produce.ask("count too low", batch(set{"NumRecords": 1, "LastOffsetDelta": 0}, kmsg.Record{}, kmsg.Record{}))
	produce.ask("wrong last offset", batch(set{"LastOffsetDelta": 5}))
	produce.ask("base offset is not 0", batch(set{"FirstOffset": 5}))
	produce.ask("invalid gzip", batch(set{"Attributes": 1}))
	produce.ask("unknown codec", batch(set{"Attributes": 5}))
	produce.ask("Zstandard in version 6", batch(set{"Attributes": 4}).with(set{"Version": 6}))
	produce.ask("control batch", batch(set{"Attributes": 0x20}))
	produce.ask("transactional batch", batch(set{"Attributes": 0x10, "ProducerID": 7, "ProducerEpoch": 0, "FirstSequence": 0}))
	produce.ask("record of 3 MB", batch(nil, kmsg.Record{Value: make([]byte, 3_000_000)}))
	tomorrow := now + (24 * time.Hour).Milliseconds()
	b.produce(b.topic("early", nil)).ask("timestamp of tomorrow", batch(set{"FirstTimestamp": tomorrow, "MaxTimestamp": tomorrow}))
	small := b.topic("small", setting("max.message.bytes", "2048"))
	b.produce(small).ask("over the limit of the topic", batch(nil, kmsg.Record{Value: make([]byte, 4096)}))
	b.produce(b.topic("compacted", setting("cleanup.policy", "compact"))).ask("no key in a compacted topic", nil)
}

func sequences(b *broker) {
	initialize := b.api(kmsg.InitProducerID, 4, set{"TransactionTimeoutMillis": timeoutMillis})
	id := initialize.ask("valid", nil).(*kmsg.InitProducerIDResponse).ProducerID
	other := initialize.ask("with an earlier id", set{"ProducerID": id, "ProducerEpoch": 0}).(*kmsg.InitProducerIDResponse).ProducerID
	initialize.ask("id without epoch", set{"ProducerID": id})
	initialize.ask("empty transactional id", set{"TransactionalID": ""})
	b.findCoordinator().ask("transaction", set{"CoordinatorType": 1})
	initialize.ask("transactional id", set{"TransactionalID": "transfers"})

	produce := b.produce(b.topic("sequenced", nil))
	stamped := func(id int64, epoch, sequence int) set {
		return batch(set{"ProducerID": id, "ProducerEpoch": epoch, "FirstSequence": sequence})
	}
	produce.ask("first sequence", stamped(id, 0, 0))
	produce.ask("next sequence", stamped(id, 0, 1))
	produce.ask("repeated sequence", stamped(id, 0, 0))
	produce.ask("gap in the sequence", stamped(id, 0, 3))
	produce.ask("negative sequence", stamped(id, 0, -1))
	produce.ask("overlapping sequence", batch(set{"ProducerID": id, "ProducerEpoch": 0, "FirstSequence": 1}, kmsg.Record{}, kmsg.Record{}))
	for sequence := 2; sequence < 100; sequence++ {
		produce.await("NONE", stamped(id, 0, sequence))
	}
	produce.ask("repeat of the fifth last batch", stamped(id, 0, 95))
	produce.ask("repeat of a forgotten batch", stamped(id, 0, 1))
	produce.ask("new epoch does not start at 0", stamped(id, 1, 100))
	produce.ask("new epoch", stamped(id, 1, 0))
	produce.ask("old epoch", stamped(id, 0, 100))
	produce.ask("new producer does not start at 0", stamped(other, 0, 5))
}

func fetching(b *broker) {
	fetch := b.fetch(b.filled("fetched"))
	fetch.ask("valid", nil)
	fetch.ask("version 4", set{"Version": 4})
	fetch.ask("version 3", set{"Version": 3})
	misaddressed(fetch)
	fetch.ask("no topics", set{"Topics": []set{}})
	fetch.ask("inside a batch", set{"FetchOffset": 1})
	fetch.ask("at the end", set{"FetchOffset": 3, "MinBytes": 1, "MaxWaitMillis": 10})
	fetch.ask("beyond the end", set{"FetchOffset": 4})
	fetch.ask("highest offset", set{"FetchOffset": math.MaxInt64})
	fetch.ask("negative offset", set{"FetchOffset": -1})
	fetch.ask("limits of one byte", set{"MaxBytes": 1, "PartitionMaxBytes": 1})
	fetch.ask("limits of zero", set{"MaxBytes": 0, "PartitionMaxBytes": 0})
	fetch.ask("negative wait", set{"MaxWaitMillis": -1})
	fetch.ask("read committed", set{"IsolationLevel": 1})
	fetch.ask("new session", set{"SessionEpoch": 0})
	fetch.ask("unknown session", set{"SessionID": 7, "SessionEpoch": 1})
	fetch.ask("future leader epoch", set{"CurrentLeaderEpoch": 7})
}

func listing(b *broker) {
	list := b.listOffsets().with(set{"Topic": b.filled("listed")})
	list.ask("latest", nil)
	list.ask("version 1", set{"Version": 1})
	list.ask("earliest", set{"Timestamp": -2})
	list.ask("highest timestamp", set{"Timestamp": -3})
	list.ask("highest timestamp in version 6", set{"Timestamp": -3, "Version": 6})
	list.ask("highest timestamp of no records", set{"Timestamp": -3, "Topic": b.topic("empty", nil)})
	list.ask("unknown special timestamp", set{"Timestamp": -99})
	list.ask("before all records", set{"Timestamp": 0})
	list.ask("inside a batch", set{"Timestamp": now + 5})
	list.ask("after all records", set{"Timestamp": now + 21})
	list.ask("end of time", set{"Timestamp": math.MaxInt64})
	list.ask("named twice", set{"Partitions": []set{{}, {}}})
	list.ask("future leader epoch", set{"CurrentLeaderEpoch": 7})
	misaddressed(list)
}

func trimming(b *broker) {
	topic := b.filled("trimmed")
	trim := b.api(kmsg.DeleteRecords, 2, set{"Topic": topic, "Offset": 1, "TimeoutMillis": timeoutMillis})
	trim.ask("valid", nil)
	b.fetch(topic).ask("before the start", nil)
	b.listOffsets().ask("earliest after a deletion", set{"Topic": topic, "Timestamp": -2})
	misaddressed(trim)
	trim.ask("before the start", set{"Offset": 0})
	trim.ask("beyond the end", set{"Offset": 4})
	trim.ask("negative offset", set{"Offset": -2})
	trim.ask("all", set{"Offset": -1})
	trim.ask("compacted topic", set{"Topic": "compacted", "Offset": 0})
}
