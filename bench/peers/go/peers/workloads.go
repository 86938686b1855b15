package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"log"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"bench/load"
)

const (
	workerCount  = 8
	warmUp       = 500 * time.Millisecond
	warmUpRounds = 5
	// patience is how long a count of the broker may lag behind.
	patience = 15 * time.Second
)

// callers has each caller send one record, wait for its ack, and send the next.
func callers(s system) figures {
	producers := make([]producer, *connections)
	for i := range producers {
		producers[i] = s.connect()
	}
	var sent atomic.Int64
	run := func(length time.Duration, recordsMin int64) []time.Duration {
		waits, end := make([][]time.Duration, *callerCount), time.Now().Add(length)
		var running sync.WaitGroup
		for i := range waits {
			running.Go(func() {
				for start := time.Now(); start.Before(end) || sent.Load() < recordsMin; start = time.Now() {
					number := int(sent.Add(1))
					producers[i%len(producers)].produce(number, load.Value(number)[:*recordBytes])
					waits[i] = append(waits[i], time.Since(start))
				}
			})
		}
		running.Wait()
		return slices.Concat(waits...)
	}
	// The first record of a partition opens it, so the warm-up goes round several times.
	run(warmUp, int64(max(*partitions, *callerCount))*warmUpRounds)
	meter := startMeter()
	waits := run(measured(), sent.Load()+int64(*leastRecords))
	result := meter.stop(len(waits)).withPercentiles(waits)
	expect("stored", s.stored, int(sent.Load()))
	return result
}

// delivery times records from their send to the handler of a waiting worker. No send waits for an earlier one.
func delivery(s system) figures {
	const interval = time.Millisecond
	const skipped = int(warmUp / interval)
	count := skipped + max(1, int(measured()/interval))
	sent, arrived := make([]time.Time, count), make([]time.Time, count+1)
	acks := make([]time.Duration, count)
	seen, joined := newTally(count+1), make(chan struct{})
	stop, cancel := context.WithCancel(ctx)
	defer cancel()
	go s.work(stop, func(value []byte) {
		number := numberOf(value)
		arrived[number] = time.Now()
		seen.take(value)
		if number == count {
			close(joined)
		}
	})
	producer := s.connect()
	producer.produce(count, numbered(count))
	<-joined

	var meter meter
	var sends sync.WaitGroup
	for number, at := range ticks(count, interval) {
		if number == skipped-1 {
			meter = startMeter()
		}
		sent[number] = at
		sends.Go(func() {
			producer.produce(number, numbered(number))
			acks[number] = time.Since(at)
		})
	}
	sends.Wait()
	<-seen.complete
	var waits []time.Duration
	for number := skipped; number < count; number++ {
		waits = append(waits, arrived[number].Sub(sent[number]))
	}
	result := meter.stop(len(waits)).withPercentiles(waits)
	acked := figures{}.withPercentiles(acks[skipped:])
	result["ack_p50"], result["ack_p99"] = acked["p50"], acked["p99"]
	if *mode != "log" {
		expect("unsettled", s.unsettled, 0)
	}
	return result
}

// settle has workers empty a queue. The clock starts when each has a record, so that the time to join does not count.
func settle(s system) figures {
	count := fill(s, numbered)
	seen, started := newTally(count), make(chan struct{})
	stop, cancel := context.WithCancel(ctx)
	defer cancel()
	var joined sync.WaitGroup
	joined.Add(workerCount)
	for range workerCount {
		join := sync.OnceFunc(func() {
			joined.Done()
			<-started
		})
		go s.work(stop, func(value []byte) {
			join()
			seen.take(value)
		})
	}
	joined.Wait()
	meter := startMeter()
	close(started)
	<-seen.complete
	result := meter.stop(count)
	expect("unsettled", s.unsettled, 0)
	return result
}

// read reads a topic from the page cache again and again, and compares every record.
func read(s system) figures {
	count := fill(s, load.Value)
	readAll(s, count)
	meter, total := startMeter(), 0
	for time.Since(meter.start) < measured() {
		total += readAll(s, count)
	}
	return meter.stop(total)
}

func readAll(s system, count int) int {
	var check load.Check
	s.(reader).read(count, check.Take)
	if check.Count != count {
		log.Fatalf("%d records were read, not %d", check.Count, count)
	}
	return count
}

// stream has one caller send as fast as the client takes records. The clock stops at the last ack.
func stream(s system) figures {
	producer := s.connect().(sender)
	run := func(length time.Duration) (count int) {
		for value := range load.Values(0, length.Seconds()) {
			producer.send(count, value)
			count++
		}
		producer.flush()
		return count
	}
	skipped := run(warmUp)
	meter := startMeter()
	count := run(measured())
	result := meter.stop(count)
	expect("stored", s.stored, skipped+count)
	return result
}

// warmUpTime is none under callgrind. There the warm-up has a fixed number of records, so that each run has the same checkpoints.
func warmUpTime() time.Duration {
	if *callgrind {
		return 0
	}
	return warmUp
}

func measured() time.Duration { return time.Duration(*seconds * float64(time.Second)) }

// fill stores the backlog, and returns its size.
func fill(s system, value func(number int) []byte) int {
	return fillWith(s, max(int(float64(*backlog)**seconds), 4*workerCount**held), value)
}

func fillWith(s system, count int, value func(number int) []byte) int {
	producer := s.connect().(sender)
	for number := range count {
		producer.send(number, value(number))
	}
	producer.flush()
	expect("stored", s.stored, count)
	syscall.Sync()
	return count
}

func expect(what string, ask func() int, want int) {
	start := time.Now()
	for got := ask(); got != want; got = ask() {
		if time.Since(start) > patience {
			log.Fatalf("%s: the broker counts %d, not %d", what, got, want)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// numbered returns a value that starts with its number.
func numbered(number int) []byte {
	value := bytes.Clone(load.Value(number)[:*recordBytes])
	binary.BigEndian.PutUint64(value, uint64(number))
	return value
}

func numberOf(value []byte) int { return int(binary.BigEndian.Uint64(value)) }

// tally checks that each numbered record comes once, and unchanged.
type tally struct {
	seen     []atomic.Bool
	count    atomic.Int64
	complete chan struct{}
}

func newTally(count int) *tally {
	return &tally{seen: make([]atomic.Bool, count), complete: make(chan struct{})}
}

func (t *tally) take(value []byte) {
	number := numberOf(value)
	if !bytes.Equal(value[8:], load.Value(number)[8:*recordBytes]) {
		log.Fatalf("record %d differs", number)
	}
	if t.seen[number].Swap(true) {
		log.Fatalf("record %d came twice", number)
	}
	if int(t.count.Add(1)) == len(t.seen) {
		close(t.complete)
	}
}
