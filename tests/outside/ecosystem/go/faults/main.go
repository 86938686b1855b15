// An idempotent producer and a member of a consumer group for the log checker: faults [-short-timeouts] TOPIC BROKER...
//
// It produces each line "PARTITION VALUE" of its input, and prints events for tests/support/workloads/log/kafka.rs.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"math"
	"net"
	"os"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"kelda.test/ecosystem/driver"
)

const (
	group        = "checker"
	pause        = 100 * time.Millisecond
	probeTimeout = 500 * time.Millisecond
)

var (
	ctx           = context.Background()
	shortTimeouts = flag.Bool("short-timeouts", false, "leave a frozen node sooner than with franz-go's defaults")
)

func main() {
	flag.Parse()
	if flag.NArg() < 2 {
		log.Fatal("usage: faults [-short-timeouts] TOPIC BROKER...")
	}
	topic, brokers := flag.Arg(0), flag.Args()[1:]
	go consume(topic, brokers)
	produce(topic, brokers)
}

func connect(brokers []string, options ...kgo.Opt) *kgo.Client {
	if os.Getenv("FRANZ_DEBUG") != "" {
		clock := func() string { return time.Now().Format("15:04:05.000 ") }
		options = append(options, kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelDebug, clock)))
	}
	// A frozen node says nothing, so only the client can end the wait. By default that takes 20 seconds for a produce.
	// docs/use/kafka.md names these settings.
	if *shortTimeouts {
		options = append(options,
			kgo.RequestTimeoutOverhead(time.Second), kgo.ProduceRequestTimeout(time.Second),
			kgo.FetchMaxWait(pause), kgo.MetadataMinAge(pause), kgo.RequestRetries(math.MaxInt32),
			kgo.RetryBackoffFn(func(int) time.Duration { return pause }), kgo.Dialer(dial))
	}
	return driver.Must(kgo.NewClient(append(options, kgo.SeedBrokers(brokers...))...))
}

// dial refuses a node that does not answer. The kernel accepts connections for a paused process, and franz-go looks for another
// coordinator only after an error code or a failed dial.
func dial(_ context.Context, network, address string) (net.Conn, error) {
	probe, err := net.DialTimeout(network, address, probeTimeout)
	if err != nil {
		return nil, err
	}
	defer probe.Close()
	driver.Check(probe.SetDeadline(time.Now().Add(probeTimeout)))
	if _, err = probe.Write(kmsg.NewRequestFormatter().AppendRequest(nil, &kmsg.ApiVersionsRequest{}, 0)); err == nil {
		_, err = probe.Read(make([]byte, 1))
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return nil, &net.OpError{Op: "dial", Net: network, Addr: probe.RemoteAddr(), Err: syscall.ECONNREFUSED}
	}
	return net.DialTimeout(network, address, probeTimeout)
}

func produce(topic string, brokers []string) {
	// By default franz-go hides a refused sequence by starting a new epoch.
	client := connect(brokers, kgo.StopProducerOnDataLossDetected(), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		record := &kgo.Record{Topic: topic}
		driver.Must(fmt.Sscan(lines.Text(), &record.Partition, &record.Value))
		client.Produce(ctx, record, func(record *kgo.Record, err error) {
			driver.Check(err)
			emitRecord("Acknowledged", record)
		})
	}
}

func consume(topic string, brokers []string) {
	// franz-go joins again if it can reach no node, and its last commit may have failed then. So it goes on after the last
	// record that it has read, and verifyCommitted judges the stored positions.
	var read sync.Map
	resume := func(_ context.Context, offsets map[string]map[int32]kgo.Offset) (map[string]map[int32]kgo.Offset, error) {
		for partition := range offsets[topic] {
			if last, ok := read.Load(partition); ok {
				offsets[topic][partition] = kgo.NewOffset().At(last.(int64) + 1)
			}
		}
		return offsets, nil
	}
	client := connect(brokers, kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit(),
		kgo.AdjustFetchOffsetsFn(resume),
		kgo.ConsumeStartOffset(kgo.NewOffset().AtStart()), kgo.ConsumeResetOffset(kgo.NoResetOffset()))
	committed := map[int32]int64{}
	for {
		fetches := client.PollFetches(ctx)
		report("fetch", fetches.Err())
		fetches.EachRecord(func(record *kgo.Record) {
			read.Store(record.Partition, record.Offset)
			emitRecord("Read", record)
		})
		report("stored position", verifyCommitted(client, committed))
		err := client.CommitRecords(ctx, fetches.Records()...)
		report("commit", err)
		if err == nil {
			fetches.EachRecord(func(record *kgo.Record) { committed[record.Partition] = record.Offset + 1 })
		}
	}
}

// verifyCommitted checks that a successor would not start before the last acknowledged commit. The next commit would hide that.
func verifyCommitted(client *kgo.Client, committed map[int32]int64) error {
	response, err := (&kmsg.OffsetFetchRequest{Group: group}).RequestWith(ctx, client)
	if err != nil {
		return err
	}
	if err := kerr.ErrorForCode(response.ErrorCode); err != nil {
		return err
	}
	stored := map[int32]int64{}
	for _, topic := range response.Topics {
		for _, partition := range topic.Partitions {
			stored[partition.Partition] = partition.Offset
		}
	}
	for partition, offset := range committed {
		if stored[partition] < offset {
			return fmt.Errorf("partition %d went back from %d to %d", partition, offset, stored[partition])
		}
	}
	return nil
}

// report fails the run, unless the error only says that a node is down. A run that stalls gives no verdict, so it logs too.
func report(step string, err error) {
	if err == nil {
		return
	}
	log.Printf("%s: %v", step, err)
	// A starting node resets connections, sometimes before the dial has returned.
	isDown := errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, io.EOF)
	if !kgo.IsRetryableBrokerErr(err) && !isDown {
		emit("Failed", fmt.Sprintf("%s: %v", step, err))
	}
}

func emitRecord(event string, record *kgo.Record) {
	value, _, _ := strings.Cut(string(record.Value), " ")
	emit(event, map[string]any{"partition": record.Partition, "offset": record.Offset, "value": value})
}

func emit(event string, content any) {
	driver.Check(json.NewEncoder(os.Stdout).Encode(map[string]any{event: content}))
}
