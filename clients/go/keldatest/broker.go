// Package keldatest starts throw-away brokers for tests.
package keldatest

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	kelda "github.com/kelda-io/kelda/clients/go"
)

const (
	startTimeout = time.Minute
	logBytesMax  = 4096
)

var loopbackAddress = regexp.MustCompile(`127\.0\.0\.1:\d+`)

// Broker is a `kelda dev` on a free port of the loopback interface, with its data in memory.
type Broker struct {
	// Address is its "host:port".
	Address string

	stop func()
}

// NewClient starts a broker as [Start] does without a binary, and returns a client of it. Both end with the test, which fails if
// a record was lost unseen.
func NewClient(t testing.TB, options ...kelda.ClientOption) *kelda.Client {
	t.Helper()
	broker, err := Start(t.Context(), "")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(broker.Close)
	client, err := kelda.NewClient([]string{broker.Address}, options...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := client.Close(); err != nil {
			t.Error(err)
		}
	})
	return client
}

// Start starts a broker, which the caller must close, and waits up to a minute until it serves. The context limits only that wait.
// If binary is empty, it runs $TEST_KELDA_BINARY, or otherwise the kelda on the PATH.
func Start(ctx context.Context, binary string) (*Broker, error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	command := exec.Command(cmp.Or(binary, os.Getenv("TEST_KELDA_BINARY"), "kelda"), "dev", "--ephemeral", "--port", "0")
	// The settings of a real broker, such as its seeds, must not reach this one.
	command.Env = slices.DeleteFunc(os.Environ(), func(entry string) bool { return strings.HasPrefix(entry, "KELDA_") })
	var log tail
	command.Stderr, command.WaitDelay = &log, time.Second
	command.SysProcAttr = endWithParent()
	greeting, err := command.StdoutPipe()
	if err == nil {
		err = command.Start()
	}
	if err != nil {
		return nil, fmt.Errorf("keldatest: put kelda on the PATH, or name it in TEST_KELDA_BINARY: %w", err)
	}
	broker := &Broker{stop: sync.OnceFunc(func() {
		// Their errors say only that the process has ended, or how.
		_ = command.Process.Kill()
		_ = command.Wait()
	})}
	keep := context.AfterFunc(ctx, broker.Close)
	if broker.Address = readAddress(greeting); !keep() || broker.Address == "" {
		broker.Close()
		return nil, fmt.Errorf("keldatest: %s did not get ready: %w: %s", command.Path, cmp.Or(ctx.Err(), io.ErrUnexpectedEOF), log)
	}
	return broker, nil
}

// Close ends the broker, and waits for that. A second call does no harm.
func (b *Broker) Close() { b.stop() }

// readAddress returns the address that the broker prints once it is ready, or nothing if it ends first.
func readAddress(greeting io.Reader) string {
	for lines := bufio.NewScanner(greeting); lines.Scan(); {
		if address := loopbackAddress.FindString(lines.Text()); address != "" {
			return address
		}
	}
	return ""
}

// tail keeps the end of a log.
type tail []byte

func (t *tail) Write(more []byte) (int, error) {
	all := append(*t, more...)
	*t = all[max(len(all)-logBytesMax, 0):]
	return len(more), nil
}
