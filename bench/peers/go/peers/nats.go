package main

import (
	"context"

	"bench/load"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// natsSystem has a stream for each partition. A worker reads the first.
type natsSystem struct{ streams []jetstream.Stream }

type natsProducer struct{ client jetstream.JetStream }

func natsClient(options ...jetstream.JetStreamOpt) jetstream.JetStream {
	return load.Must(jetstream.New(load.Must(nats.Connect(*address)), options...))
}

func newNATS() system {
	var n natsSystem
	client := natsClient()
	for _, name := range streamNames() {
		n.streams = append(n.streams, load.Must(client.CreateStream(ctx, jetstream.StreamConfig{Name: name})))
	}
	return n
}

func (natsSystem) connect() producer { return natsProducer{natsClient()} }

func (natsSystem) work(stop context.Context, handle func([]byte)) {
	var consumer jetstream.Consumer
	if *mode == "log" {
		consumer = load.Must(natsClient().OrderedConsumer(ctx, streamOf(0), jetstream.OrderedConsumerConfig{}))
	} else {
		consumer = load.Must(natsClient().CreateOrUpdateConsumer(ctx, streamOf(0), jetstream.ConsumerConfig{Durable: group}))
	}
	load.Must(consumer.Consume(func(message jetstream.Msg) {
		handle(message.Data())
		if *mode != "log" {
			load.OK(message.Ack())
		}
	}, jetstream.PullMaxMessages(*held)))
	<-stop.Done()
}

func (n natsSystem) stored() (count int) {
	for _, stream := range n.streams {
		count += int(load.Must(stream.Info(ctx)).State.Msgs)
	}
	return count
}

func (n natsSystem) unsettled() int {
	info := load.Must(n.streams[0].Consumer(ctx, group)).CachedInfo()
	return info.NumAckPending + int(info.NumPending)
}

func (p natsProducer) produce(number int, value []byte) {
	load.Must(p.client.Publish(ctx, streamOf(number), value))
}
