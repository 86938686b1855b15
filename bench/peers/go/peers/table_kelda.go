package main

import (
	"errors"
	"log"
	"sync"
	"time"

	"bench/load"

	kelda "github.com/kelda-io/kelda/clients/go"
	"github.com/kelda-io/kelda/clients/go/keldav1"
	"google.golang.org/grpc/status"
)

type keldaTable struct {
	keldaSystem
	producer func() *kelda.Producer
}

func newKeldaTable() table {
	client := keldaClient()
	return keldaTable{keldaSystem{client}, sync.OnceValue(func() *kelda.Producer { return load.Must(client.NewProducer(ctx, *topic)) })}
}

func (k keldaTable) create() {
	load.Must(k.client.Admin().CreateTopic(ctx, &keldav1.CreateTopicRequest{Name: *topic, PartitionCount: 1}))
}

func (k keldaTable) send(key, value []byte) {
	load.Must(k.producer().Send(ctx, kelda.Record{Key: key, Value: value}))
}

func (k keldaTable) flush() { load.OK(k.producer().Flush(ctx)) }

func (k keldaTable) configure(config *keldav1.TopicConfig) {
	load.Must(k.client.Admin().UpdateTopic(ctx, &keldav1.UpdateTopicRequest{Name: *topic, Config: config}))
}

func (k keldaTable) describe() *keldav1.TablePartition {
	return load.Must(k.client.Admin().DescribeTable(ctx, *topic)).Partitions[0]
}

func (k keldaTable) startPass() {
	k.configure(&keldav1.TopicConfig{Compact: new(true)})
	load.Must(k.client.Admin().CompactTopic(ctx, *topic))
}

func (k keldaTable) compacted() int {
	state := k.describe()
	if state.Hold != keldav1.CompactionHold_COMPACTION_HOLD_UNSPECIFIED && !state.Compacting && state.CompactedOffset == 0 {
		log.Fatalf("the pass has stopped: %v", state.Hold)
	}
	return int(state.CompactedOffset)
}

func (k keldaTable) scan(take func(int, []byte, []byte) bool) {
	reader := load.Must(k.client.NewReader(ctx, *topic, kelda.WithBufferReuse()))
	defer reader.Close()
	for record, err := range reader.Records(ctx) {
		if load.OK(err); !take(int(record.Offset), record.Key, record.Value) {
			return
		}
	}
}

func (k keldaTable) get(key []byte) []byte {
	entry, _, err := k.client.KV(*topic).Get(ctx, string(key))
	return load.Must(entry, err).Value
}

func (k keldaTable) update(key, value []byte, revision int) bool {
	_, err := k.client.KV(*topic).Put(ctx, string(key), value, kelda.IfRevision(int64(revision)))
	return !errors.Is(err, kelda.ErrRevisionMismatch) && load.Must(true, err)
}

func (k keldaTable) addIndex() figures {
	k.configure(&keldav1.TopicConfig{KeyIndex: new(true)})
	return figures{}
}

// awaitIndex returns when the last key is served. It uses a bare stub, since the pauses of the library would count as the broker's time.
func (k keldaTable) awaitIndex() figures {
	stub := keldav1.NewTableServiceClient(bareConnection())
	for key, _ := row(*keyCount - 1); ; time.Sleep(pollPause) {
		response, err := stub.GetKey(ctx, &keldav1.GetKeyRequest{Topic: *topic, Key: key})
		if failure, ok := errors.AsType[*kelda.Error](kelda.ErrorFromStatus(status.Convert(err).Proto())); !ok || !failure.Retryable {
			checkRow(key, load.Must(response, err).Entry.Value)
			break
		}
	}
	state := k.describe()
	if state.GetKeyCount() != int64(*keyCount) {
		log.Fatalf("the index has %d keys, not %d", state.GetKeyCount(), *keyCount)
	}
	return figures{"index_bytes": float64(state.IndexBytes)}
}
