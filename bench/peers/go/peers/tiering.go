package main

import (
	"flag"

	"bench/load"
)

var (
	recordCount = flag.Int("records", 0, "records of the workloads store and read-once")
	topicExists = flag.Bool("exists", false, "use the topic of an earlier run, for the system kelda")
)

// store fills a topic for later runs.
func store(s system) figures {
	meter := startMeter()
	return meter.stop(fillWith(s, *recordCount, load.Value))
}

// readOnce reads the records of store, without a warm-up.
func readOnce(s system) figures {
	meter := startMeter()
	return meter.stop(readAll(s, *recordCount))
}
