package main

import "github.com/twmb/franz-go/pkg/kmsg"

func transacting(b *broker) {
	const name = "transacting"
	initialize := b.api(kmsg.InitProducerID, 4, set{"TransactionalID": name, "TransactionTimeoutMillis": 60_000})
	initialize.ask("timeout of 0", set{"TransactionTimeoutMillis": 0})
	initialize.ask("timeout of an hour", set{"TransactionTimeoutMillis": 3_600_000})
	id := initialize.ask("first epoch", nil).(*kmsg.InitProducerIDResponse).ProducerID
	initialize.ask("second epoch", nil)
	initialize.ask("fenced", set{"ProducerID": id, "ProducerEpoch": 0})

	writer := set{"TransactionalID": name, "ProducerID": id, "ProducerEpoch": 1}
	add := b.api(kmsg.AddPartitionsToTxn, 3, writer.with(set{"Topic": b.topic(name, nil), "Partitions": []int32{0}}))
	addGroup := b.api(kmsg.AddOffsetsToTxn, 3, writer.with(set{"Group": name}))
	stage := b.api(kmsg.TxnOffsetCommit, 3, writer.with(set{"Group": name, "Topic": name, "Offset": 1}))
	end := b.api(kmsg.EndTxn, 3, writer.with(set{"Commit": true}))
	offsets := b.group(name).offsets.with(set{"Topic": name, "RequireStable": true})
	produce := b.produce(name).with(set{"TransactionID": name})
	record := func(epoch, sequence int) set {
		return batch(set{"Attributes": 0x10, "ProducerID": id, "ProducerEpoch": epoch, "FirstSequence": sequence})
	}

	end.ask("before a transaction", nil)
	stage.ask("before a transaction", nil)
	produce.ask("before a transaction", record(1, 0))
	for _, it := range []api{add, addGroup, stage, end} {
		it.ask("unknown transactional id", set{"TransactionalID": "missing"})
		it.ask("another producer", set{"ProducerID": id + 1})
		it.ask("fenced", set{"ProducerEpoch": 0})
		it.ask("fenced, in version 1", set{"ProducerEpoch": 0, "Version": 1})
	}
	add.ask("unknown topic", set{"Topic": "missing"})
	add.ask("one known and one unknown partition", set{"Partitions": []int32{0, 9}})
	add.ask("valid", nil)
	addGroup.ask("valid", nil)
	produce.ask("in a transaction", record(1, 0))
	produce.ask("repeat in a transaction", record(1, 0))
	produce.ask("gap in a transaction", record(1, 5))
	produce.ask("fenced in a transaction", record(0, 1))
	stage.ask("valid", nil)
	misaddressed(stage)
	stage.ask("unknown member", set{"MemberID": "stranger", "Generation": 1})
	offsets.ask("staged", nil)
	offsets.ask("staged, need not be stable", set{"RequireStable": false})
	end.ask("commit", nil)
	// Kafka writes its markers after its answer.
	end.await("NONE", nil)
	offsets.ask("committed in a transaction", nil)
	end.ask("abort after the commit", set{"Commit": false})
	produce.ask("after the commit", record(1, 1))
}
