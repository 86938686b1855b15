// Tasks shows ten everyday tasks. The broker is at KELDA_SERVER, by default 127.0.0.1:8080.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	kelda "github.com/kelda-io/kelda/clients/go"
	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// Each run has its own topic and consumer groups.
var topic = fmt.Sprint("go-tasks-", time.Now().UnixNano())

func main() {
	if err := run(context.Background(), strings.Split(cmp.Or(os.Getenv("KELDA_SERVER"), "127.0.0.1:8080"), ",")); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, addresses []string) error {
	// task: connect
	client, err := kelda.NewClient(addresses) // such as "127.0.0.1:8080"
	if err != nil {
		return err
	}
	defer client.Close()
	// end task

	for _, task := range []func(context.Context, *kelda.Client) error{
		createTopic, produce, produceMany, read, logMember, queueWorker, handleErrors,
	} {
		if err := task(ctx, client); err != nil {
			return err
		}
	}
	return nil
}

func createTopic(ctx context.Context, client *kelda.Client) error {
	// task: create-topic
	request := &keldav1.CreateTopicRequest{Name: topic, PartitionCount: 3}
	if _, err := client.Admin().CreateTopic(ctx, request); err != nil {
		return err
	}
	// end task
	return nil
}

func produce(ctx context.Context, client *kelda.Client) error {
	// task: produce
	producer, err := client.NewProducer(ctx, topic)
	if err != nil {
		return err
	}
	defer producer.Close(ctx)
	receipt, err := producer.Produce(ctx, kelda.Record{Key: []byte("ada"), Value: []byte("hello")})
	if err != nil {
		return err
	}
	fmt.Println("stored at offset", receipt.Offset)
	// end task
	return nil
}

func produceMany(ctx context.Context, client *kelda.Client) error {
	// task: produce-many
	producer, err := client.NewProducer(ctx, topic, kelda.WithCompression(kelda.CompressionZstd))
	if err != nil {
		return err
	}
	defer producer.Close(ctx)
	for i := range 1000 {
		if _, err := producer.Send(ctx, kelda.Record{Value: fmt.Appendf(nil, "order %d", i)}); err != nil {
			return err
		}
	}
	return producer.Flush(ctx) // fails if a record has failed
	// end task
}

func read(ctx context.Context, client *kelda.Client) error {
	// task: read
	reader, err := client.NewReader(ctx, topic)
	if err != nil {
		return err
	}
	defer reader.Close()
	var values [][]byte
	for record, err := range reader.Records(ctx) {
		if err != nil {
			return err
		}
		values = append(values, record.Value)
	}
	fmt.Println("read", len(values), "records")
	saved := reader.Position().String()
	// end task
	if err := produce(ctx, client); err != nil {
		return err
	}
	return resume(ctx, client, saved)
}

func resume(ctx context.Context, client *kelda.Client, saved string) error {
	// task: resume
	position, err := kelda.ParsePosition(saved)
	if err != nil {
		return err
	}
	reader, err := client.NewReader(ctx, topic, kelda.WithPosition(position), kelda.WithFollow())
	if err != nil {
		return err
	}
	defer reader.Close()
	record, err := reader.Next(ctx) // waits for a new record
	if err != nil {
		return err
	}
	fmt.Printf("resumed with %s; now at %s\n", record.Value, reader.Position())
	// end task
	return nil
}

func logMember(ctx context.Context, client *kelda.Client) error {
	group := topic + "-audit"
	// task: log-member
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	member := client.NewMember(group, []string{topic}, kelda.ModeLog)
	return member.Run(ctx, func(ctx context.Context, record kelda.ConsumedRecord) error {
		fmt.Printf("log member got %s\n", record.Value)
		stop()     // a service would stop at a signal
		return nil // commits the record
	})
	// end task
}

func queueWorker(ctx context.Context, client *kelda.Client) error {
	group := topic + "-workers"
	// task: queue-worker
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	worker := client.NewMember(group, []string{topic}, kelda.ModeQueue, kelda.WithConcurrency(8))
	return worker.Run(ctx, func(ctx context.Context, record kelda.ConsumedRecord) error {
		if len(record.Value) == 0 {
			return kelda.Reject(errors.New("the order is empty")) // a dead letter at once
		}
		fmt.Printf("worker got %s in attempt %d\n", record.Value, record.Attempt)
		stop()     // a service would stop at a signal
		return nil // acks the record; after an error it comes again
	})
	// end task
}

func handleErrors(ctx context.Context, client *kelda.Client) error {
	// task: errors
	_, err := client.Admin().GetTopic(ctx, "go-missing")
	var failure *kelda.Error
	switch {
	case errors.Is(err, kelda.ErrUnknownTopic):
		fmt.Println("no such topic")
	case errors.As(err, &failure) && failure.Retryable:
		fmt.Println("try again later:", failure.Code, failure.Reason)
	default:
		return err
	}
	// end task
	return nil
}

// tlsAndToken is not called: it needs a broker that runs with --secrets.
func tlsAndToken() error {
	// task: tls-and-token
	client, err := kelda.NewClient([]string{"kelda.example.com:8080"},
		kelda.WithCAFile("ca.crt"),   // or WithTLS(nil) for the roots of the system
		kelda.WithTokenFile("token"), // read again when it is renewed
	)
	if err != nil {
		return err
	}
	defer client.Close()
	// end task
	return nil
}
