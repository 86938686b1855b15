// Command kafka puts franz-go under load.
package main

import (
	"context"
	"time"

	"bench/load"

	"github.com/twmb/franz-go/pkg/kgo"
)

var ctx = context.Background()

func produce(address, topic string, seconds float64) []any {
	client := load.Must(kgo.NewClient(kgo.SeedBrokers(address), kgo.DefaultProduceTopic(topic),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MaxBufferedRecords(load.InFlight)))
	defer client.Close()
	// The first record waits for the connection and the producer id, and is not timed.
	load.OK(client.ProduceSync(ctx, kgo.SliceRecord(load.Value(0))).FirstErr())
	acknowledged := 1
	delivered := func(_ *kgo.Record, err error) {
		load.OK(err)
		acknowledged++
	}
	start := time.Now()
	for value := range load.Values(1, seconds) {
		client.Produce(ctx, kgo.SliceRecord(value), delivered)
	}
	load.OK(client.Flush(ctx))
	return load.Since(acknowledged, start)
}

func read(address, topic string, count float64) []any {
	client := load.Must(kgo.NewClient(kgo.SeedBrokers(address), kgo.ConsumeTopics(topic)))
	defer client.Close()
	var check load.Check
	for check.Count < int(count) {
		fetches := client.PollFetches(ctx)
		load.OK(fetches.Err())
		fetches.EachRecord(func(record *kgo.Record) { check.Take(record.Value) })
	}
	return check.Result()
}

func main() { load.Serve(load.Commands{"produce": produce, "read": read}) }
