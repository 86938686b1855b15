package main

import (
	"flag"
	"fmt"
	"log"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"bench/load"
)

var (
	watcherCount = flag.Int("watchers", 50_000, "watches of the steps idle-watches and fan-out")
	streamEach   = flag.Bool("stream-each", false, "give each of Kelda's watches a stream of its own")
)

const (
	// watchesPerConnection stays below the 256 streams that Kelda allows.
	watchesPerConnection = 250
	// putTimeMin covers a new resume token for each of Kelda's watches.
	putTimeMin = 30 * time.Second
	// changesPerSecond leaves the broker idle between two changes.
	changesPerSecond = 5
	busyKey          = "busy"
)

// watchable is a store of keys, which has been created.
type watchable interface {
	// put waits for the ack.
	put(key string, value []byte)
	// watch opens a connection with one watch for each key, and returns when all are established. It calls changed with the
	// value of each later change.
	watch(keys []string, changed func(value []byte))
}

var (
	watchables = map[string]func() watchable{"kelda": newKeldaKeys, "nats": newNATSKeys, "etcd": newEtcdKeys}
	watchSteps = map[string]func(watchable) figures{"idle-watches": idleWatches, "fan-out": fanOut}
)

func openWatches(store watchable, keyOf func(number int) string, changed func([]byte)) {
	keys := make([]string, *watcherCount)
	for number := range keys {
		keys[number] = keyOf(number)
	}
	var group sync.WaitGroup
	turns := make(chan struct{}, 4)
	for some := range slices.Chunk(keys, watchesPerConnection) {
		turns <- struct{}{}
		group.Go(func() {
			store.watch(some, changed)
			<-turns
		})
	}
	group.Wait()
}

// idleWatches measures the puts of one caller, first alone and then beside watches of other keys.
func idleWatches(store watchable) figures {
	puts := func() figures {
		meter, count := startMeter(), 0
		for ; time.Since(meter.start) < max(putTimeMin, time.Duration(*seconds*float64(time.Second))); count++ {
			store.put(busyKey, appendValue(nil, count))
		}
		return meter.stop(count)
	}
	alone, before := puts(), residentBytes(*brokerPID)
	var changes atomic.Int64
	keyOf := func(number int) string { return "device-" + strconv.Itoa(number) }
	openWatches(store, keyOf, func([]byte) { changes.Add(1) })
	grown := residentBytes(*brokerPID) - before
	beside := puts()
	// The watches are still alive, and have heard of nothing else.
	store.put(keyOf(0), appendValue(nil, 0))
	store.put(keyOf(*watcherCount-1), appendValue(nil, 0))
	expect("changes", func() int { return int(changes.Load()) }, 2)
	return figures{
		"kilobytes": grown / 1000 / float64(*watcherCount),
		"alone_us":  alone["broker_cpu_us"],
		"beside_us": beside["broker_cpu_us"],
	}
}

// fanOut times each change from the start of its put until the last watcher of its key has it.
func fanOut(store watchable) figures {
	var current, missing atomic.Int64
	reached := make(chan time.Time, 1)
	openWatches(store, func(int) string { return busyKey }, func(value []byte) {
		if !slices.Equal(value, appendValue(nil, int(current.Load()))) {
			log.Fatal("a watcher got another change than the last")
		}
		if missing.Add(-1) == 0 {
			reached <- time.Now()
		}
	})
	var waits []time.Duration
	// The first change warms both sides up.
	for number := range 2 + int(*seconds*changesPerSecond) {
		time.Sleep(time.Second / changesPerSecond)
		current.Store(int64(number))
		missing.Store(int64(*watcherCount))
		start := time.Now()
		store.put(busyKey, appendValue(nil, number))
		select {
		case end := <-reached:
			waits = append(waits, end.Sub(start))
		case <-time.After(patience):
			log.Fatalf("%d watchers have missed a change", missing.Load())
		}
	}
	return figures{}.withPercentiles(waits[1:])
}

// residentBytes is the resident memory of a process, without the pages of files.
func residentBytes(pid int) float64 {
	words := strings.Fields(string(load.Must(os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)))))
	return 1024 * float64(load.Must(strconv.Atoi(words[slices.Index(words, "RssAnon:")+1])))
}
