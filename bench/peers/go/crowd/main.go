// Command crowd loads one node with 200 gRPC clients and 50 Kafka clients, which each go as fast as they can. It prints what each
// kind has done as JSON. It fails at the first error, if a kind did nothing, and if a topic lacks an acknowledged record.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"log"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"bench/load"

	kelda "github.com/kelda-io/kelda/clients/go"
	"github.com/kelda-io/kelda/clients/go/keldav1"
)

var (
	address      = flag.String("address", "", "host:port of the node")
	kafkaAddress = flag.String("kafka-address", "", "host:port of its port for Kafka's clients")
	duration     = flag.Duration("duration", time.Minute, "time of the load")
)

const partitions = 8

var ctx = context.Background()

// kind is a number of clients that each run the same loop, until stop ends.
type kind struct {
	clients int
	// topic gets one record for each that the clients count; empty if they only read.
	topic string
	run   func(stop context.Context, number int, count *atomic.Int64)
}

var kinds = map[string]kind{
	"producers":        {70, "events", producer("events", 1, kelda.CompressionNone)},
	"large producers":  {20, "blobs", producer("blobs", 500, kelda.CompressionZstd)},
	"job producers":    {10, "jobs", appender},
	"puts":             {10, "state", putter},
	"transactions":     {10, "bills", transactor},
	"readers":          {30, "", reader("events")},
	"filtered readers": {10, "", reader("blobs", kelda.WithFilter("size(key) > 0"))},
	"members":          {10, "", member("events", kelda.ModeLog)},
	"workers":          {20, "", member("jobs", kelda.ModeQueue)},
	"watchers":         {10, "", watcher},
	"Kafka producers":  {25, "imports", kafkaProducer},
	"Kafka consumers":  {25, "", kafkaConsumer},
}

func main() {
	flag.Parse()
	admin := connect().Admin()
	for _, kind := range kinds {
		if kind.topic == "" {
			continue
		}
		config := &keldav1.TopicConfig{RetentionBytes: new(int64(256 << 20))}
		if kind.topic == "state" {
			config = &keldav1.TopicConfig{Compact: new(true), KeyIndex: new(true)}
		}
		load.Must(admin.CreateTopic(ctx, &keldav1.CreateTopicRequest{Name: kind.topic, PartitionCount: partitions, Config: config}))
	}
	done := runAll()
	load.OK(json.NewEncoder(os.Stdout).Encode(done))
	for name, kind := range kinds {
		if done[name] == 0 {
			log.Fatalf("the %s did nothing", name)
		}
		if kind.topic == "" {
			continue
		}
		var stored int64
		for _, partition := range load.Must(admin.GetTopic(ctx, kind.topic)).GetPartitions() {
			stored += partition.GetEndOffset()
		}
		if stored != done[name] {
			log.Fatalf("the %s have %d acks, but their topic has had %d records", name, done[name], stored)
		}
	}
}

func runAll() map[string]int64 {
	stop, cancel := context.WithTimeout(ctx, *duration)
	defer cancel()
	var clients sync.WaitGroup
	counts := map[string]*atomic.Int64{}
	for name, kind := range kinds {
		count := new(atomic.Int64)
		counts[name] = count
		for number := range kind.clients {
			clients.Go(func() { kind.run(stop, number, count) })
		}
	}
	clients.Wait()
	done := map[string]int64{}
	for name, count := range counts {
		done[name] = count.Load()
	}
	return done
}

// valueOf returns so many KiB, of which compression saves about half.
func valueOf(kibibytes int) (value []byte) {
	for number := range kibibytes {
		value = append(value, load.Value(number/2)...)
	}
	return value
}
