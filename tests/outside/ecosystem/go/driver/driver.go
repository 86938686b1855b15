// Package driver has the command line and the environment that the drivers of the client table share.
package driver

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"
)

// Task is the work of one run.
type Task struct {
	Brokers      []string
	Topic, Group string
	// TLS is nil unless the client must log in, which it does with SCRAM-SHA-512.
	TLS            *tls.Config
	User, Password string
}

// Run calls produce, which sends the lines of standard input, or consume, which prints values until its context ends.
func Run(produce func(Task), consume func(context.Context, Task)) {
	switch arguments := os.Args[1:]; {
	case len(arguments) == 3 && arguments[0] == "produce":
		produce(newTask(arguments[1], arguments[2], ""))
	case len(arguments) == 4 && arguments[0] == "consume":
		ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
		defer stop()
		consume(ctx, newTask(arguments[1], arguments[2], arguments[3]))
	default:
		log.Fatal("usage: produce BROKERS TOPIC | consume BROKERS TOPIC GROUP")
	}
}

func newTask(brokers, topic, group string) Task {
	task := Task{Brokers: strings.Split(brokers, ","), Topic: topic, Group: group}
	task.User, task.Password = os.Getenv("SCRAM_USER"), os.Getenv("SCRAM_PASSWORD")
	if task.User != "" {
		task.TLS = &tls.Config{RootCAs: x509.NewCertPool()}
		if !task.TLS.RootCAs.AppendCertsFromPEM(Must(os.ReadFile(os.Getenv("CA_FILE")))) {
			log.Fatal("CA_FILE holds no certificate")
		}
	}
	return task
}

// Check ends the program if there is an error.
func Check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// Must returns the value, or ends the program if there is an error.
func Must[T any](value T, err error) T {
	Check(err)
	return value
}
