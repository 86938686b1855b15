package main

import (
	"context"
	"errors"
	"strconv"
	"sync/atomic"

	"bench/load"

	kelda "github.com/kelda-io/kelda/clients/go"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// bufferBytes keeps the 115 producers within the memory of one machine. It is more than a library has under way.
const bufferBytes = 8 << 20

type loop = func(stop context.Context, number int, count *atomic.Int64)

func connect() *kelda.Client { return load.Must(kelda.NewClient([]string{*address})) }

func producer(topic string, kibibytes int, compression kelda.Compression) loop {
	return func(stop context.Context, number int, count *atomic.Int64) {
		producer := load.Must(connect().NewProducer(ctx, topic, kelda.WithCompression(compression), kelda.WithBufferBytes(bufferBytes)))
		record := kelda.Record{Key: []byte(strconv.Itoa(number)), Value: valueOf(kibibytes)}
		for stop.Err() == nil {
			load.Must(producer.Send(ctx, record))
			count.Add(1)
		}
		load.OK(producer.Close(ctx))
	}
}

func appender(stop context.Context, _ int, count *atomic.Int64) {
	for client := connect(); stop.Err() == nil; count.Add(1) {
		load.Must(client.Append(ctx, "jobs", []kelda.Record{{Value: valueOf(1)}}))
	}
}

func putter(stop context.Context, _ int, count *atomic.Int64) {
	for table := connect().KV("state"); stop.Err() == nil; {
		load.Must(table.Put(ctx, strconv.FormatInt(count.Add(1)%50_000, 10), valueOf(1)))
	}
}

func transactor(stop context.Context, _ int, count *atomic.Int64) {
	var transaction kelda.Transaction
	for partition := range int32(partitions) {
		output := kelda.Output{Topic: "bills", Partition: &partition, Record: kelda.Record{Value: valueOf(64)}}
		transaction.Outputs = append(transaction.Outputs, output)
	}
	for client := connect(); stop.Err() == nil; count.Add(partitions) {
		load.Must(client.Transact(ctx, transaction))
	}
}

// check lets an error pass only once the load is over.
func check(stop context.Context, err error) {
	if stop.Err() == nil {
		load.OK(err)
	}
}

func reader(topic string, options ...kelda.ReaderOption) loop {
	options = append(options, kelda.WithFollow(), kelda.WithSkipGaps(func(kelda.Gap) {}))
	return func(stop context.Context, _ int, count *atomic.Int64) {
		reader := load.Must(connect().NewReader(ctx, topic, options...))
		defer reader.Close()
		for _, err := range reader.Records(stop) {
			if check(stop, err); err != nil {
				return
			}
			count.Add(1)
		}
	}
}

func member(topic string, mode kelda.Mode) loop {
	return func(stop context.Context, _ int, count *atomic.Int64) {
		member := connect().NewMember(topic, []string{topic}, mode, kelda.WithGapHandler(func(kelda.Gap) {}))
		check(stop, member.Run(stop, func(context.Context, kelda.ConsumedRecord) error {
			count.Add(1)
			return nil
		}))
	}
}

func watcher(stop context.Context, _ int, count *atomic.Int64) {
	for _, err := range connect().KV("state").WatchPrefix(stop, "") {
		if check(stop, err); err != nil {
			return
		}
		count.Add(1)
	}
}

func kafkaProducer(stop context.Context, number int, count *atomic.Int64) {
	codecs := []kgo.CompressionCodec{kgo.NoCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression()}
	client := load.Must(kgo.NewClient(kgo.SeedBrokers(*kafkaAddress), kgo.DefaultProduceTopic("imports"),
		kgo.MaxBufferedBytes(bufferBytes), kgo.ProducerBatchCompression(codecs[number%len(codecs)])))
	defer client.Close()
	for value := valueOf(10); stop.Err() == nil; {
		client.Produce(ctx, &kgo.Record{Value: value}, func(_ *kgo.Record, err error) {
			load.OK(err)
			count.Add(1)
		})
	}
	load.OK(client.Flush(ctx))
}

func kafkaConsumer(stop context.Context, number int, count *atomic.Int64) {
	topics := []string{"imports", "blobs"}
	client := load.Must(kgo.NewClient(kgo.SeedBrokers(*kafkaAddress), kgo.ConsumeTopics(topics[number%len(topics)])))
	defer client.Close()
	for stop.Err() == nil {
		fetches := client.PollFetches(stop)
		fetches.EachError(func(_ string, _ int32, err error) {
			// Retention may overtake a reader. The library goes on by itself, but reports it if that happens often.
			if !errors.Is(err, kerr.OffsetOutOfRange) {
				check(stop, err)
			}
		})
		count.Add(int64(fetches.NumRecords()))
	}
}
