package main

import (
	"bytes"
	"encoding/binary"
	"log"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"bench/load"
)

const (
	inputsPerTransaction = 10
	outputPartitions     = 2
)

// transactor is a system that takes part in the workloads transform and bulk.
type transactor interface {
	// follow reads committed records of some partitions from their start, on a client of its own, until take returns false.
	follow(partitions []int32, take func(value []byte) bool)
	// writer returns a function that commits one transaction, on a client of its own.
	writer(number int) func(transaction)
	// committed asks the broker for the sum of the committed offsets.
	committed() int
}

// transaction has the values for the first partitions. It commits the inputs before `to`, unless that is 0.
type transaction struct {
	outputs  [][][]byte
	input    int32
	from, to int64
}

// transform has each worker copy a partition of its own to the first two. A reader times the outputs from the start of their
// transaction. The rate counts transactions.
func transform(s system) figures {
	if *partitions != outputPartitions+workerCount {
		log.Fatalf("give -partitions %d", outputPartitions+workerCount)
	}
	inputs := fillInputs(s)
	var done, seen atomic.Int64
	var isMeasuring, isOver atomic.Bool
	var waits []time.Duration
	origin := time.Now()
	go s.(transactor).follow([]int32{0, 1}, func(value []byte) bool {
		if isMeasuring.Load() {
			waits = append(waits, time.Since(origin)-time.Duration(numberOf(value)))
		}
		seen.Add(1)
		return true
	})
	var started, running sync.WaitGroup
	started.Add(workerCount)
	for worker := range workerCount {
		running.Go(func() {
			copyInputs(s.(transactor), worker, origin, func(copied int64) bool {
				done.Add(1)
				if copied == inputsPerTransaction {
					started.Done()
					started.Wait()
				}
				if copied+inputsPerTransaction > inputs {
					log.Fatal("the inputs have run out: raise -backlog")
				}
				return !isOver.Load()
			})
		})
	}
	started.Wait()
	time.Sleep(warmUp)
	meter, skipped := startMeter(), done.Load()
	isMeasuring.Store(true)
	time.Sleep(measured())
	result := meter.stop(int(done.Load() - skipped))
	isOver.Store(true)
	running.Wait()
	copied := int(done.Load()) * inputsPerTransaction
	expect("outputs", func() int { return int(seen.Load()) }, copied)
	expect("committed", s.(transactor).committed, copied)
	return result.withPercentiles(waits)
}

// fillInputs returns the number of inputs for each worker.
func fillInputs(s system) int64 {
	each, producer := int(float64(*backlog)*(measured()+warmUp).Seconds())/workerCount, s.connect().(sender)
	for partition := outputPartitions; partition < *partitions; partition++ {
		for number := range each {
			producer.send(partition, load.Value(number)[:*recordBytes])
		}
	}
	producer.flush()
	return int64(each)
}

func copyInputs(s transactor, worker int, origin time.Time, goesOn func(copied int64) bool) {
	commit, next := s.writer(worker), transaction{input: int32(outputPartitions + worker)}
	var values [][]byte
	s.follow([]int32{next.input}, func(value []byte) bool {
		if values = append(values, bytes.Clone(value)); len(values) < inputsPerTransaction {
			return true
		}
		for _, value := range values {
			binary.BigEndian.PutUint64(value, uint64(time.Since(origin)))
		}
		next.outputs = slices.Collect(slices.Chunk(values, inputsPerTransaction/outputPartitions))
		next.from, next.to, values = next.to, next.to+inputsPerTransaction, nil
		commit(next)
		return goesOn(next.to)
	})
}

// bulk has one writer commit 1 MiB at a time to one partition, and then reads it all back.
func bulk(s system) figures {
	commit, values, count := s.(transactor).writer(0), make([][]byte, (1<<20) / *recordBytes), 0
	run := func(length time.Duration) {
		for start := time.Now(); time.Since(start) < length; count += len(values) {
			for i := range values {
				values[i] = load.Value(count + i)
			}
			commit(transaction{outputs: [][][]byte{values}})
		}
	}
	run(warmUp)
	meter, skipped := startMeter(), count
	run(measured())
	result := meter.stop(count - skipped)
	var check load.Check
	s.(transactor).follow([]int32{0}, func(value []byte) bool {
		check.Take(value)
		return check.Count < count
	})
	return result
}

// deliveryBesideOpen is delivery, behind the record of an open Kafka transaction.
func deliveryBesideOpen(s system) figures {
	client := transactionalClient(0)
	load.OK(client.BeginTransaction())
	load.OK(client.ProduceSync(ctx, kafkaRecord(0, numbered(0))).FirstErr())
	result := delivery(s)
	// This fails unless the transaction is still open.
	load.OK(client.ProduceSync(ctx, kafkaRecord(0, numbered(0))).FirstErr())
	return result
}
