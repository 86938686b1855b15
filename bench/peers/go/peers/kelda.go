package main

import (
	"context"
	"strconv"

	"bench/load"

	kelda "github.com/kelda-io/kelda/clients/go"
	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// keldaSystem sets an option only where the case itself differs from the default, and for the reader, which keeps no record.
type keldaSystem struct{ client *kelda.Client }

type keldaProducer struct{ *kelda.Producer }

func keldaClient() *kelda.Client { return load.Must(kelda.NewClient([]string{*address})) }

func newKelda() system {
	client := keldaClient()
	if !*topicExists {
		load.Must(client.Admin().CreateTopic(ctx, &keldav1.CreateTopicRequest{Name: *topic, PartitionCount: int32(*partitions)}))
	}
	return keldaSystem{client}
}

func (keldaSystem) connect() producer {
	var options []kelda.ProducerOption
	if *batchBytes > 0 {
		options = append(options, kelda.WithBatchBytes(*batchBytes))
	}
	return keldaProducer{load.Must(keldaClient().NewProducer(ctx, *topic, options...))}
}

func (keldaSystem) work(stop context.Context, handle func([]byte)) {
	modes := map[string]kelda.Mode{"log": kelda.ModeLog, "queue": kelda.ModeQueue, "by-key": kelda.ModeQueueByKey}
	var options []kelda.MemberOption
	if *held != heldDefault {
		options = append(options, kelda.WithPrefetch(*held-1))
	}
	member := keldaClient().NewMember(group, []string{*topic}, modes[*mode], options...)
	load.OK(member.Run(stop, func(_ context.Context, record kelda.ConsumedRecord) error {
		handle(record.Value)
		return nil
	}))
}

func (k keldaSystem) read(_ int, take func([]byte)) {
	reader := load.Must(k.client.NewReader(ctx, *topic, kelda.WithBufferReuse()))
	defer reader.Close()
	for record, err := range reader.Records(ctx) {
		load.OK(err)
		take(record.Value)
	}
}

func (k keldaSystem) stored() (count int) {
	for _, partition := range load.Must(k.client.Admin().GetTopic(ctx, *topic)).GetPartitions() {
		count += int(partition.GetEndOffset())
	}
	return count
}

func (k keldaSystem) unsettled() int {
	return k.stored() - int(load.Must(k.client.Admin().DescribeGroup(ctx, group)).GetCounts().GetAcked())
}

func (p keldaProducer) start(number int, value []byte) kelda.Delivery {
	record := kelda.Record{Value: value}
	switch *routing {
	case "turn":
		return load.Must(p.SendTo(ctx, int32(number%*partitions), record))
	case "key":
		record.Key = strconv.AppendInt(nil, int64(number), 10)
	}
	return load.Must(p.Send(ctx, record))
}

func (p keldaProducer) produce(number int, value []byte) { load.Must(p.start(number, value).Wait(ctx)) }

func (p keldaProducer) send(number int, value []byte) { p.start(number, value) }

func (p keldaProducer) flush() { load.OK(p.Flush(ctx)) }
