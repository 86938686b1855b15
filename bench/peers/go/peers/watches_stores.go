package main

import (
	"log"

	"bench/load"

	"github.com/kelda-io/kelda/clients/go/keldav1"
	"github.com/nats-io/nats.go/jetstream"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// Kelda and etcd are called through bare stubs, so that the program decides which watches share a connection.
func bareConnection() *grpc.ClientConn {
	return load.Must(grpc.NewClient(*address, grpc.WithTransportCredentials(insecure.NewCredentials())))
}

type keldaKeys struct{ stub keldav1.TableServiceClient }

func newKeldaKeys() watchable {
	config := &keldav1.TopicConfig{Compact: new(true), KeyIndex: new(true)}
	load.Must(keldaClient().Admin().CreateTopic(ctx, &keldav1.CreateTopicRequest{Name: *topic, PartitionCount: 1, Config: config}))
	return keldaKeys{keldav1.NewTableServiceClient(bareConnection())}
}

func (k keldaKeys) put(key string, value []byte) {
	load.Must(k.stub.PutKey(ctx, &keldav1.PutKeyRequest{Topic: *topic, Key: []byte(key), Value: value}))
}

func keldaWatch(key string) *keldav1.WatchKeysRequest {
	return &keldav1.WatchKeysRequest{Topic: *topic, Keys: &keldav1.WatchKeysRequest_Key{Key: []byte(key)}, ChangesOnly: true}
}

func (keldaKeys) watch(keys []string, changed func([]byte)) {
	stub := keldav1.NewTableServiceClient(bareConnection())
	if *streamEach {
		watchOnOwnStreams(stub, keys, changed)
		return
	}
	stream := load.Must(stub.MultiplexWatches(ctx))
	for at, key := range keys {
		start := &keldav1.MultiplexWatchesRequest_Start{Start: keldaWatch(key)}
		load.OK(stream.Send(&keldav1.MultiplexWatchesRequest{WatchId: uint64(at) + 1, Action: start}))
	}
	receive := func() int {
		updates := load.Must(stream.Recv()).Updates
		for _, update := range updates {
			if update.GetError() != nil {
				log.Fatalf("Kelda has ended a watch: %v", update)
			}
			for _, entry := range update.GetMessage().GetEntries() {
				changed(entry.Value)
			}
		}
		return len(updates)
	}
	for started := 0; started < len(keys); {
		started += receive()
	}
	go func() {
		for {
			receive()
		}
	}()
}

func watchOnOwnStreams(stub keldav1.TableServiceClient, keys []string, changed func([]byte)) {
	for _, key := range keys {
		stream := load.Must(stub.WatchKeys(ctx, keldaWatch(key)))
		load.Must(stream.Recv())
		go func() {
			for {
				for _, entry := range load.Must(stream.Recv()).Entries {
					changed(entry.Value)
				}
			}
		}()
	}
}

type etcdKeys struct{ stub etcdserverpb.KVClient }

func newEtcdKeys() watchable { return etcdKeys{etcdserverpb.NewKVClient(bareConnection())} }

func (e etcdKeys) put(key string, value []byte) {
	load.Must(e.stub.Put(ctx, &etcdserverpb.PutRequest{Key: []byte(key), Value: value}, grpc.WaitForReady(true)))
}

// watch puts all watches on one stream, as etcd's own library does.
func (etcdKeys) watch(keys []string, changed func([]byte)) {
	stream := load.Must(etcdserverpb.NewWatchClient(bareConnection()).Watch(ctx, grpc.WaitForReady(true)))
	for _, key := range keys {
		create := &etcdserverpb.WatchRequest_CreateRequest{CreateRequest: &etcdserverpb.WatchCreateRequest{Key: []byte(key)}}
		load.OK(stream.Send(&etcdserverpb.WatchRequest{RequestUnion: create}))
		if response := load.Must(stream.Recv()); !response.Created || response.Canceled {
			log.Fatalf("etcd has refused a watch: %v", response)
		}
	}
	go func() {
		for {
			for _, event := range load.Must(stream.Recv()).Events {
				changed(event.Kv.Value)
			}
		}
	}()
}

type natsKeys struct{ bucket jetstream.KeyValue }

func newNATSKeys() watchable {
	return natsKeys{load.Must(natsClient().CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: *topic}))}
}

func (n natsKeys) put(key string, value []byte) { load.Must(n.bucket.Put(ctx, key, value)) }

func (natsKeys) watch(keys []string, changed func([]byte)) {
	bucket := load.Must(natsClient().KeyValue(ctx, *topic))
	for _, key := range keys {
		watcher := load.Must(bucket.Watch(ctx, key, jetstream.UpdatesOnly()))
		go func() {
			for entry := range watcher.Updates() {
				changed(entry.Value())
			}
			log.Fatal("NATS has ended a watch")
		}()
	}
}
