package main

import (
	"errors"
	"fmt"
	"time"

	"bench/load"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// transactionBackoff replaces the default of 20 ms, which would hide the time of the broker.
const transactionBackoff = time.Millisecond

func transactionalID(number int) string { return fmt.Sprint(*topic, "-", number) }

func transactionalClient(number int) *kgo.Client {
	return kafkaClient(kgo.TransactionalID(transactionalID(number)), kgo.ConcurrentTransactionsBackoff(transactionBackoff),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchMaxBytes(3<<19))
}

func (kafkaSystem) follow(partitions []int32, take func([]byte) bool) {
	starts := map[int32]kgo.Offset{}
	for _, partition := range partitions {
		starts[partition] = kgo.NewOffset().AtStart()
	}
	client := kafkaClient(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{*topic: starts}),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	for {
		fetches := client.PollFetches(ctx)
		load.OK(fetches.Err())
		for record := range fetches.RecordsAll() {
			if !take(record.Value) {
				return
			}
		}
	}
}

func (kafkaSystem) writer(number int) func(transaction) {
	client := transactionalClient(number)
	return func(t transaction) {
		load.OK(client.BeginTransaction())
		for partition, values := range t.outputs {
			for _, value := range values {
				client.Produce(ctx, kafkaRecord(partition, value), func(_ *kgo.Record, err error) { load.OK(err) })
			}
		}
		load.OK(client.Flush(ctx))
		if t.to > 0 {
			commitInputs(client, number, t)
		}
		load.OK(client.EndTransaction(ctx, kgo.TryCommit))
	}
}

// commitInputs sends no AddOffsetsToTxn, which Kafka 4 does not need.
func commitInputs(client *kgo.Client, number int, t transaction) {
	request := kmsg.NewPtrTxnOffsetCommitRequest()
	request.TransactionalID, request.Group = transactionalID(number), *topic
	var err error
	request.ProducerID, request.ProducerEpoch, err = client.ProducerID(ctx)
	load.OK(err)
	offsets := []kmsg.TxnOffsetCommitRequestTopicPartition{{Partition: t.input, Offset: t.to, LeaderEpoch: -1}}
	request.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: *topic, Partitions: offsets}}
	for start := time.Now(); time.Since(start) < patience; time.Sleep(transactionBackoff) {
		err = kerr.ErrorForCode(load.Must(request.RequestWith(ctx, client)).Topics[0].Partitions[0].ErrorCode)
		if !kerr.IsRetriable(err) && !errors.Is(err, kerr.ConcurrentTransactions) {
			break
		}
	}
	load.OK(err)
}

func (k kafkaSystem) committed() (sum int) {
	load.Must(k.admin.FetchOffsets(ctx, *topic)).Each(func(offset kadm.OffsetResponse) { sum += int(offset.At) })
	return sum
}
