// Command kelda puts Kelda's Go client under load.
package main

import (
	"context"
	"sync"
	"time"

	"bench/load"

	kelda "github.com/kelda-io/kelda/clients/go"
)

var ctx = context.Background()

func produce(address, topic string, seconds float64) []any {
	client := load.Must(kelda.NewClient([]string{address}))
	defer client.Close()
	producer := load.Must(client.NewProducer(ctx, topic, kelda.WithBufferBytes(load.InFlight<<10)))
	count, start := 0, time.Now()
	for value := range load.Values(0, seconds) {
		load.Must(producer.Send(ctx, kelda.Record{Value: value}))
		count++
	}
	load.OK(producer.Flush(ctx))
	return load.Since(count, start)
}

func read(address, topic string, _ float64) []any {
	client := load.Must(kelda.NewClient([]string{address}))
	defer client.Close()
	var check load.Check
	for record, err := range load.Must(client.NewReader(ctx, topic)).Records(ctx) {
		load.OK(err)
		check.Take(record.Value)
	}
	return check.Result()
}

func latency(address, topic string, count float64) []any {
	client := load.Must(kelda.NewClient([]string{address}))
	defer client.Close()
	producer := load.Must(client.NewProducer(ctx, topic))
	waits, start := make([]any, int(count)), time.Now()
	var sends sync.WaitGroup
	for n := range waits {
		time.Sleep(time.Until(start.Add(time.Duration(n) * time.Millisecond)))
		sent := time.Now()
		sends.Go(func() {
			load.Must(producer.Produce(ctx, kelda.Record{Value: load.Value(n)}))
			waits[n] = time.Since(sent).Seconds()
		})
	}
	sends.Wait()
	return waits
}

func main() { load.Serve(load.Commands{"produce": produce, "read": read, "latency": latency}) }
