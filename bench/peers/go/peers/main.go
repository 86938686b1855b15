// Command peers runs one workload of bench/peers against one broker, and prints its figures as JSON. It fails at the first error,
// and if a count of the broker differs from its own.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"log"
	"os"
	"runtime/pprof"
	"strconv"
	"sync"

	"bench/load"
)

var (
	systemName   = flag.String("system", "kelda", "kelda, kafka, nats, redis, rabbitmq or etcd")
	workloadName = flag.String("workload", "", "one of the keys of the map workloads, such as callers or delivery")
	address      = flag.String("address", "", "host:port of the broker")
	brokerPID    = flag.Int("pid", 0, "process of the broker")
	topic        = flag.String("topic", "load", "topic to create")
	partitions   = flag.Int("partitions", 1, "partitions of the topic")
	recordBytes  = flag.Int("bytes", 1024, "size of a value, 8 to 1024")
	seconds      = flag.Float64("seconds", 3, "time to measure")
	leastRecords = flag.Int("least-records", 0, "records to measure at least, for the workloads callers, lockstep and lone-*")
	callerCount  = flag.Int("callers", 1, "callers that each wait for their ack")
	connections  = flag.Int("connections", 1, "clients that the callers share")
	routing      = flag.String("routing", "none", "choice of the partition: turn, key or none")
	mode         = flag.String("mode", "queue", "queue or log; Kelda also has by-key")
	held         = flag.Int("held", heldDefault, "records that a worker holds")
	backlog      = flag.Int("backlog", 0, "records to store before settle or read, for each second")
	batchBytes   = flag.Int("batch-bytes", 0, "size of Kelda's batches, if not the default")
	replicas     = flag.Int("replicas", 1, "replicas of the topic, for the system kafka")
	withLZ4      = flag.Bool("lz4", false, "send compressible values with LZ4, for the system kafka")
	cpuProfile   = flag.String("cpuprofile", "", "file for a CPU profile of the measured time")
	callgrind    = flag.Bool("callgrind", false, "let the callgrind that runs the broker write a profile of the measured time")
)

const (
	// heldDefault is also the most that a member of Kelda holds by default.
	heldDefault = 256
	group       = "workers"
)

var ctx = context.Background()

// system is a broker with a new topic.
type system interface {
	// connect returns a producer on a client of its own.
	connect() producer
	// work is one worker on a client of its own. It acknowledges each record after handle, until stop ends.
	work(stop context.Context, handle func(value []byte))
	// stored asks the broker for the number of records in the topic.
	stored() int
	// unsettled asks the broker for the number of records that the queue has no ack for.
	unsettled() int
}

// reader is a system that takes part in the workload read.
type reader interface {
	// read takes count records from the start of the topic.
	read(count int, take func(value []byte))
}

// producer sends records; their number decides the partition or the key.
type producer interface {
	// produce waits for the ack. It is safe for concurrent use.
	produce(number int, value []byte)
}

// sender is a producer that takes part in the workloads settle, read and stream.
type sender interface {
	// send does not wait for the ack.
	send(number int, value []byte)
	// flush waits for the acks of all sends.
	flush()
}

type figures map[string]float64

var (
	systems   = map[string]func() system{"kelda": newKelda, "kafka": newKafka, "nats": newNATS, "redis": newRedis, "rabbitmq": newRabbitMQ}
	workloads = map[string]func(system) figures{
		"callers": callers, "delivery": delivery, "settle": settle, "read": read, "stream": stream,
		"transform": transform, "bulk": bulk, "delivery-beside-open": deliveryBesideOpen, "store": store, "read-once": readOnce,
		"import": importUntilEOF, "lone-put": lonePut, "lone-transaction": loneTransaction, "lone-job": loneJob, "lockstep": lockstep,
	}
)

// streamNames stand for the partitions in a system that has none.
var streamNames = sync.OnceValue(func() (names []string) {
	for partition := range *partitions {
		names = append(names, *topic+strconv.Itoa(partition))
	}
	return names
})

func streamOf(number int) string { return streamNames()[number%*partitions] }

func main() {
	flag.Parse()
	result := run()
	pprof.StopCPUProfile()
	load.OK(json.NewEncoder(os.Stdout).Encode(result))
}

func run() figures {
	if open, step := tables[*systemName], steps[*stepName]; open != nil && step != nil && *address != "" {
		*recordBytes = valueBytes
		return step(open())
	}
	if open, step := watchables[*systemName], watchSteps[*stepName]; open != nil && step != nil && *address != "" {
		return step(open())
	}
	create, workload := systems[*systemName], workloads[*workloadName]
	if create == nil || workload == nil || *address == "" {
		log.Fatal("give -system, -address, and -workload or -step; see -help")
	}
	if *recordBytes < 8 || *recordBytes > len(load.Value(0)) {
		log.Fatal("-bytes must be 8 to 1024")
	}
	if *withLZ4 {
		load.MakeCompressible()
	}
	return workload(create())
}
