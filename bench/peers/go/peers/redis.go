package main

import (
	"context"
	"crypto/rand"

	"bench/load"

	"github.com/redis/go-redis/v9"
)

// redisSystem has a stream for each partition. A worker reads the first.
type redisSystem struct{ client *redis.Client }

type redisProducer struct {
	client   *redis.Client
	pipeline redis.Pipeliner
}

func redisClient() *redis.Client {
	// With the default pool, most callers would wait for a connection, and few would share an fsync.
	return redis.NewClient(&redis.Options{Addr: *address, PoolSize: *callerCount / *connections})
}

func newRedis() system {
	client := redisClient()
	load.OK(client.XGroupCreateMkStream(ctx, streamOf(0), group, "0").Err())
	return redisSystem{client}
}

func (redisSystem) connect() producer {
	client := redisClient()
	return redisProducer{client, client.Pipeline()}
}

func (redisSystem) work(stop context.Context, handle func([]byte)) {
	// The acks and the next read share a round trip and an fsync. That read blocks for as long as the queue is empty.
	client := redis.NewClient(&redis.Options{Addr: *address, ReadTimeout: -1})
	pipeline := client.Pipeline()
	request := &redis.XReadGroupArgs{Group: group, Consumer: rand.Text(), Streams: []string{streamOf(0), ">"}, Count: int64(*held)}
	for stop.Err() == nil {
		response := pipeline.XReadGroup(ctx, request)
		load.Must(pipeline.Exec(ctx))
		var ids []string
		for _, message := range response.Val()[0].Messages {
			handle([]byte(message.Values["v"].(string)))
			ids = append(ids, message.ID)
		}
		pipeline.XAck(ctx, streamOf(0), group, ids...)
	}
}

func (r redisSystem) stored() (count int) {
	for _, name := range streamNames() {
		count += int(load.Must(r.client.XLen(ctx, name).Result()))
	}
	return count
}

func (r redisSystem) unsettled() int {
	info := load.Must(r.client.XInfoGroups(ctx, streamOf(0)).Result())[0]
	return int(info.Pending + info.Lag)
}

func redisRecord(number int, value []byte) *redis.XAddArgs {
	return &redis.XAddArgs{Stream: streamOf(number), Values: []any{"v", value}}
}

func (p redisProducer) produce(number int, value []byte) {
	load.OK(p.client.XAdd(ctx, redisRecord(number, value)).Err())
}

func (p redisProducer) send(number int, value []byte) {
	p.pipeline.XAdd(ctx, redisRecord(number, value))
	if p.pipeline.Len() == load.InFlight {
		p.flush()
	}
}

func (p redisProducer) flush() { load.Must(p.pipeline.Exec(ctx)) }
