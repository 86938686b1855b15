package main

import (
	"encoding/binary"
	"fmt"
	"iter"
	"log"
	"os"
	"runtime/pprof"
	"slices"
	"strconv"
	"strings"
	"time"

	"bench/load"

	"golang.org/x/sys/unix"
)

// meter has the clocks at the start of the measured time.
type meter struct {
	start          time.Time
	broker, client float64
}

func startMeter() meter {
	if *cpuProfile != "" {
		load.OK(pprof.StartCPUProfile(load.Must(os.Create(*cpuProfile))))
	}
	tellCallgrind("instrumentation", "on")
	return meter{broker: cpuSeconds(*brokerPID), client: cpuSeconds(os.Getpid()), start: time.Now()}
}

func (m meter) stop(records int) figures {
	if records == 0 {
		log.Fatal("no record in the measured time")
	}
	count := float64(records)
	rate := count / time.Since(m.start).Seconds()
	tellCallgrind("dump")
	return figures{
		"records":       count,
		"rate":          rate,
		"megabytes":     rate * float64(*recordBytes) / 1e6,
		"broker_cpu_us": (cpuSeconds(*brokerPID) - m.broker) * 1e6 / count,
		"client_cpu_us": (cpuSeconds(os.Getpid()) - m.client) * 1e6 / count,
	}
}

func (f figures) withPercentiles(waits []time.Duration) figures {
	slices.Sort(waits)
	f["p50"] = waits[len(waits)/2].Seconds() * 1000
	f["p99"] = waits[len(waits)*99/100].Seconds() * 1000
	return f
}

// cpuSeconds is the user and system time of all threads of a process.
func cpuSeconds(pid int) float64 {
	const ticksPerSecond = 100
	stat := string(load.Must(os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))))
	fields := strings.Fields(stat[strings.LastIndex(stat, ")")+1:])
	return float64(load.Must(strconv.Atoi(fields[11]))+load.Must(strconv.Atoi(fields[12]))) / ticksPerSecond
}

// ticks yields count numbers, one for each interval, with the time from which their latency counts. A tick that this process has
// missed is dated back, so that a stall is not omitted. Go's own timers round to milliseconds, and would send in bursts.
func ticks(count int, interval time.Duration) iter.Seq2[int, time.Time] {
	return func(yield func(int, time.Time) bool) {
		descriptor := load.Must(unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK))
		timer := os.NewFile(uintptr(descriptor), "timer")
		defer timer.Close()
		period := unix.NsecToTimespec(interval.Nanoseconds())
		load.OK(unix.TimerfdSettime(descriptor, 0, &unix.ItimerSpec{Interval: period, Value: period}, nil))
		for number := 0; number < count; {
			var due int64
			load.OK(binary.Read(timer, binary.NativeEndian, &due))
			for now := time.Now(); due > 0 && number < count; due, number = due-1, number+1 {
				if !yield(number, now.Add(-time.Duration(due-1)*interval)) {
					return
				}
			}
		}
	}
}
