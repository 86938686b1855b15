package main

import (
	"log"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"bench/load"

	kelda "github.com/kelda-io/kelda/clients/go"
)

const (
	keyCallers = 200
	pollPause  = 20 * time.Millisecond
	// producedBytesMax keeps a pass that never ends from filling the disk.
	producedBytesMax = 4e9
)

var steps = map[string]func(table) figures{
	"fill": fillTable, "compact": compact, "produce": produceDuringPass, "scan": scanTable, "write": writeKeys, "get": getKeys,
	"latency": latencyDuringPass,
	"index":   func(t table) figures { return t.(keldaTable).addIndex() },
	"await":   func(t table) figures { return t.(keldaTable).awaitIndex() },
}

// fillTable writes all keys but the last, then the updates, and then the last key.
func fillTable(t table) figures {
	t.create()
	for number := range *keyCount - 1 {
		t.send(row(number))
	}
	for turn := range *updateCount {
		t.send(row(shuffled(turn)))
	}
	t.flush()
	if kafka, ok := t.(kafkaTable); ok {
		kafka.roll(row(*keyCount - 1))
	} else {
		t.send(row(*keyCount - 1))
		t.flush()
	}
	expect("stored", t.stored, filled())
	syscall.Sync()
	return figures{}
}

// duringPass starts the first pass of a table, and runs work, which must go on until isOver. It returns the seconds of the pass,
// and fails unless the replaced records were there before it and are gone after it.
func duringPass(t table, work func(isOver func() bool)) float64 {
	c := t.(compactable)
	// The first update has replaced the first record.
	if c.compacted() > 0 || firstOffset(c) > 0 {
		log.Fatal("the broker has compacted before the measured time")
	}
	var took atomic.Int64
	start := time.Now()
	c.startPass()
	go func() {
		for c.compacted() < filled()-1 {
			time.Sleep(pollPause)
		}
		took.Store(int64(time.Since(start)))
	}()
	work(func() bool { return took.Load() > 0 })
	if firstOffset(c) == 0 {
		log.Fatal("the pass has left a replaced record")
	}
	return time.Duration(took.Load()).Seconds()
}

func firstOffset(c compactable) (first int) {
	c.scan(func(offset int, _, _ []byte) bool {
		first = offset
		return false
	})
	return first
}

// survivors reads up to the last key, which nothing replaces. It fails if a key comes twice.
func survivors(t table) (count int) {
	seen := make([]bool, *keyCount)
	t.(compactable).scan(func(offset int, key, value []byte) bool {
		number := checkRow(key, value)
		if seen[number] {
			log.Fatalf("key %d has two records after the pass", number)
		}
		seen[number] = true
		count++
		return offset < filled()-1
	})
	return count
}

func compact(t table) figures {
	defer syscall.Sync()
	return figures{"pass": duringPass(t, func(isOver func() bool) {
		for !isOver() {
			time.Sleep(pollPause)
		}
	})}
}

// produceDuringPass has one caller update keys as fast as the client takes them, for one whole pass. The clock stops at the last ack.
func produceDuringPass(t table) (result figures) {
	count := 0
	seconds := duringPass(t, func(isOver func() bool) {
		meter := startMeter()
		for ; count == 0 || !isOver(); count++ {
			if count*valueBytes > producedBytesMax {
				log.Fatalf("the pass has not ended after %d records", count)
			}
			t.send(row(shuffled(count)))
		}
		t.flush()
		result = meter.stop(count)
	})
	expect("stored", t.stored, filled()+count)
	survivors(t)
	result["pass"] = seconds
	return result
}

// scanTable reads a compacted topic from the page cache again and again.
func scanTable(t table) figures {
	meter, total := startMeter(), 0
	for ; time.Since(meter.start) < measured(); total += *keyCount {
		if count := survivors(t); count != *keyCount {
			log.Fatalf("%d keys were read, not %d", count, *keyCount)
		}
	}
	return meter.stop(total)
}

// latencyDuringPass times the acks of 1,000 records a second, before a pass and for the whole of it.
func latencyDuringPass(t table) figures {
	producer := t.(keldaTable).producer()
	p99 := func(isOver func() bool) float64 {
		var mu sync.Mutex
		var waits []time.Duration
		var sends sync.WaitGroup
		for turn, at := range ticks(math.MaxInt, time.Millisecond) {
			sends.Go(func() {
				key, value := row(shuffled(turn))
				load.Must(producer.Produce(ctx, kelda.Record{Key: key, Value: value}))
				mu.Lock()
				defer mu.Unlock()
				waits = append(waits, time.Since(at))
			})
			if isOver() {
				break
			}
		}
		sends.Wait()
		return figures{}.withPercentiles(waits)["p99"]
	}
	p99(after(warmUp))
	result := figures{"before": p99(after(2 * measured()))}
	result["pass"] = duringPass(t, func(isOver func() bool) { result["during"] = p99(isOver) })
	return result
}

func after(length time.Duration) func() bool {
	end := time.Now().Add(length)
	return func() bool { return time.Now().After(end) }
}

// callKeys has 200 callers each make one call after another. A call gets a turn of its own, from 0 up to turnsMax.
func callKeys(turnsMax int, call func(turn int)) (result figures, calls int) {
	run := func(first, end int, isOver func() bool) int {
		var taken atomic.Int64
		var running sync.WaitGroup
		for range keyCallers {
			running.Go(func() {
				for !isOver() {
					turn := first + int(taken.Add(1)) - 1
					if turn >= end {
						return
					}
					call(turn)
				}
			})
		}
		running.Wait()
		return min(int(taken.Load()), end-first)
	}
	skipped := run(0, turnsMax/4, after(warmUp))
	meter := startMeter()
	count := run(skipped, turnsMax, after(measured()))
	return meter.stop(count), skipped + count
}

// writeKeys updates scattered keys on the condition of their revision. Each round has keys of its own, so it knows the revisions.
func writeKeys(t table) figures {
	share, before := (*keyCount-1) / *rounds, t.stored()
	update := func(turn int) bool {
		turn += *round * share
		key, value := row(shuffled(turn))
		return t.(indexed).update(key, value, filledRevision(turn))
	}
	result, calls := callKeys(share, func(turn int) {
		if !update(turn) {
			log.Fatal("the broker has refused the right revision")
		}
	})
	if update(0) {
		log.Fatal("the broker has accepted an old revision")
	}
	expect("stored", t.stored, before+calls)
	return result
}

// getKeys reads keys at random, all equally often.
func getKeys(t table) figures {
	result, _ := callKeys(math.MaxInt, func(int) {
		key, _ := row(rand.N(*keyCount))
		checkRow(key, t.(indexed).get(key))
	})
	return result
}
