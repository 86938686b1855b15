// Command nats puts nats.go under load.
package main

import (
	"context"
	"time"

	"bench/load"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

func produce(address, topic string, seconds float64) []any {
	connection := load.Must(nats.Connect(address))
	defer connection.Close()
	stream := load.Must(jetstream.New(connection,
		jetstream.WithPublishAsyncMaxPending(load.InFlight),
		jetstream.WithPublishAsyncErrHandler(func(_ jetstream.JetStream, _ *nats.Msg, err error) { load.OK(err) })))
	patient := jetstream.WithStallWait(time.Minute)
	count, start := 0, time.Now()
	for value := range load.Values(0, seconds) {
		load.Must(stream.PublishAsync(topic, value, patient))
		count++
	}
	<-stream.PublishAsyncComplete()
	return load.Since(count, start)
}

func read(address, topic string, count float64) []any {
	connection := load.Must(nats.Connect(address))
	defer connection.Close()
	stream := load.Must(jetstream.New(connection))
	consumer := load.Must(stream.OrderedConsumer(context.Background(), topic, jetstream.OrderedConsumerConfig{}))
	messages := load.Must(consumer.Messages(jetstream.PullMaxMessages(load.InFlight)))
	defer messages.Stop()
	var check load.Check
	for check.Count < int(count) {
		check.Take(load.Must(messages.Next()).Data())
	}
	return check.Result()
}

func main() { load.Serve(load.Commands{"produce": produce, "read": read}) }
