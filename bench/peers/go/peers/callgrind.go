package main

import (
	"os/exec"
	"strconv"
	"sync"
	"syscall"
	"time"

	"bench/load"
)

// lockstep is the workload callers for counts. All callers send together, and again when all have their acks. Free callers would
// drift into groups, whose number decides that of the syncs.
func lockstep(s system) figures {
	producers := make([]producer, *connections)
	for i := range producers {
		producers[i] = s.connect()
	}
	sent := 0
	run := func(records int) {
		for end := sent + records; sent < end; sent += *callerCount {
			var running sync.WaitGroup
			for number := sent; number < sent+*callerCount; number++ {
				running.Go(func() { producers[number%len(producers)].produce(number, load.Value(number)[:*recordBytes]) })
			}
			running.Wait()
		}
	}
	slowBrokerClock()
	run(max(*partitions, *callerCount) * warmUpRounds)
	meter, skipped := startMeter(), sent
	run(*leastRecords)
	result := meter.stop(sent - skipped)
	expect("stored", s.stored, sent)
	return result
}

// slowBrokerClock signals ../../steady.c. It first waits for the checkpoint of an idle node, so that each run starts from an empty log.
func slowBrokerClock() {
	if *callgrind {
		awaitIdleBroker(4 * time.Second)
		load.OK(syscall.Kill(*brokerPID, syscall.SIGUSR1))
	}
}

// tellCallgrind first lets a running checkpoint end, so that none is counted in part.
func tellCallgrind(command ...string) {
	if *callgrind {
		awaitIdleBroker(time.Second / 2)
		load.OK(exec.Command("vgdb", append([]string{"--pid=" + strconv.Itoa(*brokerPID)}, command...)...).Run())
	}
}

// awaitIdleBroker returns when the broker has run for less than a twentieth of this time.
func awaitIdleBroker(length time.Duration) {
	for {
		before := cpuSeconds(*brokerPID)
		time.Sleep(length)
		if cpuSeconds(*brokerPID)-before < length.Seconds()/20 {
			return
		}
	}
}
