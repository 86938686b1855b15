package main

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"bench/load"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const segmentAge = 10 * time.Minute

type kafkaTable struct {
	kafkaSystem
	client *kgo.Client
}

func newKafkaTable() table {
	// Small records need a higher limit to keep five full batches in flight.
	client := kafkaClient(kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MaxBufferedRecords(60_000))
	return kafkaTable{kafkaSystem{kadm.NewClient(client)}, client}
}

func (k kafkaTable) create() {
	load.Must(k.admin.CreateTopic(ctx, 1, 1, map[string]*string{"segment.ms": new(strconv.FormatInt(segmentAge.Milliseconds(), 10))}, *topic))
}

func (k kafkaTable) send(key, value []byte) {
	k.client.Produce(ctx, &kgo.Record{Topic: *topic, Key: key, Value: value}, func(_ *kgo.Record, err error) { load.OK(err) })
}

func (k kafkaTable) flush() { load.OK(k.client.Flush(ctx)) }

// roll begins a new segment with a record from the future. Kafka never compacts its newest segment, and small ones would slow it down.
func (k kafkaTable) roll(key, value []byte) {
	load.OK(k.client.ProduceSync(ctx, &kgo.Record{Topic: *topic, Key: key, Value: value, Timestamp: time.Now().Add(2 * segmentAge)}).FirstErr())
}

func (k kafkaTable) startPass() {
	load.OK(load.Must(k.admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: "cleanup.policy", Value: new("compact")}}, *topic))[0].Err)
}

// compacted reads the file that the cleaner writes after a pass. No request tells its progress.
func (kafkaTable) compacted() int {
	for line := range strings.Lines(string(load.Must(os.ReadFile(filepath.Join(*kafkaData, "cleaner-offset-checkpoint"))))) {
		if offset, found := strings.CutPrefix(line, *topic+" 0 "); found {
			return load.Must(strconv.Atoi(strings.TrimSpace(offset)))
		}
	}
	return 0
}

// scan is tuned as kafkaSystem.read is.
func (kafkaTable) scan(take func(int, []byte, []byte) bool) {
	client := kafkaClient(kgo.ConsumeTopics(*topic), kgo.FetchMaxPartitionBytes(8<<20))
	defer func() { go client.Close() }()
	for {
		fetches := client.PollFetches(ctx)
		load.OK(fetches.Err())
		for record := range fetches.RecordsAll() {
			if !take(int(record.Offset), record.Key, record.Value) {
				return
			}
		}
	}
}
