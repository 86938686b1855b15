// The driver of Sarama for the client table.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/IBM/sarama"
	"github.com/xdg-go/scram"

	"kelda.test/ecosystem/driver"
)

func main() { driver.Run(produce, consume) }

func configure(task driver.Task) *sarama.Config {
	config := sarama.NewConfig()
	config.Producer.Return.Successes = true
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	if task.TLS != nil {
		config.Net.TLS.Enable, config.Net.TLS.Config = true, task.TLS
		sasl := &config.Net.SASL
		sasl.Enable, sasl.Mechanism, sasl.User, sasl.Password = true, sarama.SASLTypeSCRAMSHA512, task.User, task.Password
		sasl.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient { return &login{} }
	}
	return config
}

// Sarama leaves SCRAM to another library.
type login struct{ *scram.ClientConversation }

func (l *login) Begin(user, password, authorizationID string) error {
	client, err := scram.SHA512.NewClient(user, password, authorizationID)
	if err == nil {
		l.ClientConversation = client.NewConversation()
	}
	return err
}

func produce(task driver.Task) {
	config := configure(task)
	producer := driver.Must(sarama.NewSyncProducer(task.Brokers, config))
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		line := sarama.StringEncoder(lines.Text())
		// Sarama's default retries end before an election does.
		for {
			_, _, err := producer.SendMessage(&sarama.ProducerMessage{Topic: task.Topic, Key: line, Value: line})
			if err == nil {
				break
			}
			fmt.Fprintln(os.Stderr, "resend:", err)
			time.Sleep(config.Producer.Retry.Backoff)
		}
	}
	driver.Check(producer.Close())
}

func consume(ctx context.Context, task driver.Task) {
	config := configure(task)
	group := driver.Must(sarama.NewConsumerGroup(task.Brokers, task.Group, config))
	// Each call lasts for one generation.
	for ctx.Err() == nil {
		if err := group.Consume(ctx, []string{task.Topic}, printer{}); err != nil {
			log.Print(err)
			time.Sleep(config.Metadata.Retry.Backoff)
		}
	}
	driver.Check(group.Close())
}

type printer struct{}

func (printer) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (printer) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (printer) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		fmt.Printf("%s\n", message.Value)
		session.MarkMessage(message, "")
	}
	return nil
}
