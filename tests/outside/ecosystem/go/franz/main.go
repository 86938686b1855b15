// The driver of franz-go for the client table.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"kelda.test/ecosystem/driver"
)

func main() { driver.Run(produce, consume) }

func connect(task driver.Task, options ...kgo.Opt) *kgo.Client {
	if task.TLS != nil {
		login := scram.Auth{User: task.User, Pass: task.Password}
		options = append(options, kgo.DialTLSConfig(task.TLS), kgo.SASL(login.AsSha512Mechanism()))
	}
	return driver.Must(kgo.NewClient(append(options, kgo.SeedBrokers(task.Brokers...))...))
}

func produce(task driver.Task) {
	ctx, client := context.Background(), connect(task, kgo.DefaultProduceTopic(task.Topic))
	defer client.Close()
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		// franz-go retries without a limit, so any error is fatal.
		client.Produce(ctx, kgo.KeyStringRecord(lines.Text(), lines.Text()), func(_ *kgo.Record, err error) { driver.Check(err) })
	}
	driver.Check(client.Flush(ctx))
}

func consume(ctx context.Context, task driver.Task) {
	client := connect(task, kgo.ConsumerGroup(task.Group), kgo.ConsumeTopics(task.Topic))
	defer client.Close()
	for ctx.Err() == nil {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil && ctx.Err() == nil {
			log.Print(err)
		}
		fetches.EachRecord(func(record *kgo.Record) { fmt.Printf("%s\n", record.Value) })
	}
	driver.Check(client.CommitUncommittedOffsets(context.Background()))
}
