package main

import (
	"fmt"
	"io"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"bench/load"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// importUntilEOF is the workload stream for as long as its standard input is open. It prints a line when it has warmed up.
func importUntilEOF(s system) figures {
	producer, count := s.connect().(sender), 0
	for value := range load.Values(0, warmUp.Seconds()) {
		producer.send(count, value)
		count++
	}
	producer.flush()
	var isOver atomic.Bool
	go func() {
		load.Must(io.Copy(io.Discard, os.Stdin))
		isOver.Store(true)
	}()
	fmt.Println("importing")
	meter, skipped := startMeter(), count
	for ; !isOver.Load(); count++ {
		producer.send(count, load.Value(count))
	}
	producer.flush()
	result := meter.stop(count - skipped)
	expect("stored", s.stored, count)
	return result
}

// lonePut writes keys of a table of Kelda, one at a time.
func lonePut(s system) figures {
	table := keldaTable{keldaSystem: s.(keldaSystem)}
	table.configure(&keldav1.TopicConfig{Compact: new(true), KeyIndex: new(true)})
	keys := table.client.KV(*topic)
	return oneAtATime(s, func(number int) { load.Must(keys.Put(ctx, strconv.Itoa(number), numbered(number))) })
}

// loneTransaction commits one transaction at a time, with a record for each partition.
func loneTransaction(s system) figures {
	commit := s.(transactor).writer(0)
	return oneAtATime(s, func(number int) {
		outputs := make([][][]byte, *partitions)
		for i := range outputs {
			outputs[i] = [][]byte{numbered(number)}
		}
		commit(transaction{outputs: outputs})
	})
}

// loneJob sends a job a while after a worker has got the one before it, so that no two jobs share a commit.
func loneJob(s system) figures {
	handled := make(chan struct{}, 1)
	go s.work(ctx, func([]byte) { handled <- struct{}{} })
	producer := s.connect()
	result := oneAtATime(s, func(number int) {
		producer.produce(number, numbered(number))
		<-handled
		time.Sleep(15 * time.Millisecond)
	})
	expect("unsettled", s.unsettled, 0)
	return result
}

// oneAtATime times a call that stores one record in each partition.
func oneAtATime(s system, call func(number int)) figures {
	count := 0
	run := func(length time.Duration, least int) (waits []time.Duration) {
		for end := time.Now().Add(length); time.Now().Before(end) || len(waits) < least; count++ {
			start := time.Now()
			call(count)
			waits = append(waits, time.Since(start))
		}
		return waits
	}
	run(warmUpTime(), warmUpRounds)
	slowBrokerClock()
	meter := startMeter()
	waits := run(measured(), *leastRecords)
	result := meter.stop(len(waits)).withPercentiles(waits)
	expect("stored", s.stored, count**partitions)
	return result
}
