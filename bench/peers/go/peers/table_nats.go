package main

import (
	"errors"
	"sync"
	"time"

	"bench/load"

	"github.com/nats-io/nats.go/jetstream"
)

// natsTable is a bucket with the defaults: files, one value for each key, and direct gets.
type natsTable struct {
	client jetstream.JetStream
	bucket func() jetstream.KeyValue
}

func newNATSTable() table {
	client := natsClient(jetstream.WithDefaultTimeout(time.Minute))
	return natsTable{client, sync.OnceValue(func() jetstream.KeyValue { return load.Must(client.KeyValue(ctx, *topic)) })}
}

func (n natsTable) create() {
	load.Must(n.client.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: *topic}))
}

// send publishes to the subject of the key, since a bucket has no put that does not wait.
func (n natsTable) send(key, value []byte) {
	load.Must(n.client.PublishAsync("$KV."+*topic+"."+string(key), value, jetstream.WithStallWait(patience)))
}

func (n natsTable) flush() { <-n.client.PublishAsyncComplete() }

func (n natsTable) stored() int {
	return int(load.Must(n.client.Stream(ctx, "KV_"+*topic)).CachedInfo().State.LastSeq)
}

func (n natsTable) get(key []byte) []byte { return load.Must(n.bucket().Get(ctx, string(key))).Value() }

func (n natsTable) update(key, value []byte, revision int) bool {
	// Its revisions start at 1.
	_, err := n.bucket().Update(ctx, string(key), value, uint64(revision)+1)
	return !errors.Is(err, jetstream.ErrKeyExists) && load.Must(true, err)
}
