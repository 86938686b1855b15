package main

import (
	"os/exec"
	"strconv"
	"syscall"
	"time"

	"bench/load"
)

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
