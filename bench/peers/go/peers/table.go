package main

import (
	"bytes"
	"encoding/binary"
	"flag"
	"log"
	"math/rand/v2"
	"strconv"

	"bench/load"
)

var (
	stepName    = flag.String("step", "", "in place of a workload, a step on a table: see table_steps.go and watches.go")
	keyCount    = flag.Int("keys", 1_000_000, "keys of the table")
	updateCount = flag.Int("updates", 0, "keys that the step fill writes twice")
	round       = flag.Int("round", 0, "which share of the keys the step write takes")
	rounds      = flag.Int("rounds", 1, "number of these shares")
	kafkaData   = flag.String("kafka-data", "", "log directory of Kafka")
)

const (
	firstKey   = 1_000_000_000
	keyBytes   = 10
	valueBytes = 100
)

// table is a topic with one partition. It outlives this process, so that several steps can use it.
type table interface {
	// create makes the topic, without compaction where that is a choice.
	create()
	// send does not wait for the ack.
	send(key, value []byte)
	// flush waits for the acks of all sends.
	flush()
	// stored asks the broker for the number of records that the topic has ever taken.
	stored() int
}

// compactable is a table that takes part in the steps compact, produce and scan.
type compactable interface {
	// startPass turns compaction on.
	startPass()
	// compacted asks the broker for the offset up to which it has compacted.
	compacted() int
	// scan reads from the start, until take returns false.
	scan(take func(offset int, key, value []byte) bool)
}

// indexed is a table that takes part in the steps write and get. Its revisions are offsets. It is safe for concurrent use.
type indexed interface {
	get(key []byte) []byte
	// update reports false if the key has another revision.
	update(key, value []byte, revision int) bool
}

var tables = map[string]func() table{"kelda": newKeldaTable, "kafka": newKafkaTable, "nats": newNATSTable}

// filled is the number of records that the step fill stores.
func filled() int { return *keyCount + *updateCount }

// shuffled visits all keys but the last in a scattered order, since its factor is a prime.
func shuffled(turn int) int { return turn * 2_654_435_761 % (*keyCount - 1) }

// filledRevision is the revision of the key shuffled(turn) after the step fill.
func filledRevision(turn int) int {
	if turn < *updateCount {
		return *keyCount - 1 + turn
	}
	return shuffled(turn)
}

// row returns a key and its value. No two values are alike, so that compression gains nothing.
func row(number int) (key, value []byte) {
	key = strconv.AppendInt(make([]byte, 0, 128), int64(firstKey+number), 10)
	return key[:keyBytes:keyBytes], appendValue(key[keyBytes:], number)
}

func appendValue(empty []byte, number int) []byte {
	value, random := empty, rand.NewPCG(1, uint64(number))
	for len(value) < valueBytes {
		value = binary.LittleEndian.AppendUint64(value, random.Uint64())
	}
	return value[:valueBytes]
}

// checkRow returns the number of a key.
func checkRow(key, value []byte) int {
	number := load.Must(strconv.Atoi(string(key))) - firstKey
	if !bytes.Equal(value, appendValue(make([]byte, 0, 128), number)) {
		log.Fatalf("the value of key %d differs", number)
	}
	return number
}
