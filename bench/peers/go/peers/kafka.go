package main

import (
	"context"
	"strings"
	"time"

	"bench/load"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// kafkaSystem names its share group after the topic, since one broker serves all runs. In mode log it also runs on Kelda's Kafka port.
type kafkaSystem struct{ admin *kadm.Client }

type kafkaProducer struct {
	client *kgo.Client
	// isForQueue makes batches of the size that a worker holds. Kafka delivers whole batches, so it is fastest with these.
	isForQueue bool
}

func kafkaClient(options ...kgo.Opt) *kgo.Client {
	return load.Must(kgo.NewClient(append(options, kgo.SeedBrokers(*address), kgo.MetadataMinAge(100*time.Millisecond))...))
}

func newKafka() system {
	client := kafkaClient()
	admin := kadm.NewClient(client)
	expect("brokers", func() int { return len(load.Must(admin.ListBrokers(ctx))) }, *replicas)
	load.Must(admin.CreateTopic(ctx, int32(*partitions), int16(*replicas), nil, *topic))
	if *mode == "log" {
		return kafkaSystem{admin}
	}
	request := kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig,
		ResourceName: *topic,
		Configs:      []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "share.auto.offset.reset", Value: new("earliest")}},
	}}}
	load.OK(kerr.ErrorForCode(load.Must(request.RequestWith(ctx, client)).Resources[0].ErrorCode))
	return kafkaSystem{admin}
}

func (kafkaSystem) connect() producer {
	// The values are random, so the default compression would only cost time.
	options := []kgo.Opt{kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.RecordPartitioner(kgo.ManualPartitioner())}
	if *withLZ4 {
		options = append(options, kgo.ProducerBatchCompression(kgo.Lz4Compression()))
	}
	if strings.HasPrefix(*workloadName, "delivery") {
		// The default of 10 ms would hide the time of the broker.
		options = append(options, kgo.ProducerLinger(0))
	}
	isForQueue := *workloadName == "settle"
	if isForQueue {
		options = append(options, kgo.ManualFlushing())
	}
	return kafkaProducer{kafkaClient(options...), isForQueue}
}

func kafkaMember() *kgo.Client {
	if *mode == "log" {
		return kafkaClient(kgo.ConsumerGroup(*topic), kgo.ConsumeTopics(*topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	}
	return kafkaClient(kgo.ShareGroup(*topic), kgo.ConsumeTopics(*topic), kgo.ShareMaxRecords(int32(*held)),
		kgo.FetchMaxWait(500*time.Millisecond),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) { load.OK(results.Error()) }))
}

func (kafkaSystem) work(stop context.Context, handle func([]byte)) {
	client := kafkaMember()
	// Each poll acknowledges the records of the one before.
	for fetches := client.PollFetches(stop); stop.Err() == nil; fetches = client.PollFetches(stop) {
		load.OK(fetches.Err())
		fetches.EachRecord(func(record *kgo.Record) { handle(record.Value) })
	}
}

func (kafkaSystem) read(count int, take func([]byte)) {
	// The default of 1 MiB is meant for many partitions. With one, it halves the rate.
	client := kafkaClient(kgo.ConsumeTopics(*topic), kgo.FetchMaxPartitionBytes(8<<20))
	// A close waits for the broker, which is no part of reading.
	defer func() { go client.Close() }()
	for count > 0 {
		fetches := client.PollFetches(ctx)
		load.OK(fetches.Err())
		fetches.EachRecord(func(record *kgo.Record) { take(record.Value) })
		count -= fetches.NumRecords()
	}
}

func (k kafkaSystem) stored() (count int) {
	load.Must(k.admin.ListEndOffsets(ctx, *topic)).Each(func(end kadm.ListedOffset) { count += int(end.Offset) })
	return count
}

func (k kafkaSystem) unsettled() (count int) {
	offsets := load.Must(k.admin.DescribeShareGroupOffsets(ctx, *topic))[*topic].Offsets
	for partition := range int32(*partitions) {
		offset, isKnown := offsets.Lookup(*topic, partition)
		if !isKnown || offset.Err != nil || offset.Lag < 0 {
			return k.stored()
		}
		count += int(offset.Lag)
	}
	return count
}

func kafkaRecord(number int, value []byte) *kgo.Record {
	return &kgo.Record{Topic: *topic, Partition: int32(number % *partitions), Value: value}
}

func (p kafkaProducer) produce(number int, value []byte) {
	load.OK(p.client.ProduceSync(ctx, kafkaRecord(number, value)).FirstErr())
}

func (p kafkaProducer) send(number int, value []byte) {
	p.client.Produce(ctx, kafkaRecord(number, value), func(_ *kgo.Record, err error) { load.OK(err) })
	if p.isForQueue && (number+1)%(*held**partitions) == 0 {
		p.flush()
	}
}

func (p kafkaProducer) flush() { load.OK(p.client.Flush(ctx)) }
