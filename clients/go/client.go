package kelda

import (
	"context"
	"crypto/tls"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/trace"

	"github.com/kelda-io/kelda/clients/go/internal/defaults"
)

const (
	modulePath    = "github.com/kelda-io/kelda/clients/go"
	clientVersion = "kelda-go/0.5.0"
)

// Client holds the connections to a cluster. It is safe for concurrent use; a program needs only one.
type Client struct {
	nodes     *nodes
	transport *transportSource
	tokens    *tokenSource
	timeout   time.Duration
	logger    *slog.Logger
	tracer    trace.Tracer
	// hasOwnTimeout is set if the program has chosen the timeout.
	hasOwnTimeout bool
	// servers names the client in the warnings of its calls, which callReminder spaces.
	servers      slog.Attr
	callReminder reminder
	// warnings is behind the logger, unless the program has given its own.
	warnings *warnings
	// grace is stopGrace. Tests shorten it, and topicGrace.
	grace, topicGrace time.Duration

	// life ends with Close.
	life context.Context
	end  context.CancelCauseFunc
	// mu guards the connections, and keeps them and goroutines from starting after Close.
	mu         sync.Mutex
	goroutines sync.WaitGroup
	members    registry[*memberRun]
	producers  registry[*Producer]
	writers    writerPool
	gets       getSharer
	// unseen is the first error of a member whose Run had no caller. The log has all.
	unseen atomic.Pointer[error]
}

// NewClient returns a client of the cluster that has nodes at these addresses, each "host:port". It connects on first use,
// to the node that answers first, and then spreads calls and streams over all that can serve. Commas or line breaks may join
// several addresses; white space and a byte order mark around them do not count. An address may begin with
// "http://", or with "https://", which turns TLS on for all.
//
// It reads no variable of the environment; [NewClientFromEnv] does.
//
// It fails with the code InvalidArgument if an address or an option is not valid, or a file cannot be read.
func NewClient(addresses []string, options ...ClientOption) (*Client, error) {
	var config clientConfig
	if err := apply(&config, options); err != nil {
		return nil, err
	}
	client, err := newClient(addresses, config)
	return client, err.orNil()
}

func newClient(lists []string, config clientConfig) (*Client, *Error) {
	addresses, usesTLS, err := parseAddresses(lists, config.usesTLS())
	if err != nil {
		return nil, err
	}
	if usesTLS && config.tls == nil {
		config.tls = &tls.Config{}
	}
	timeout := defaults.Timeout
	if config.timeout != nil {
		timeout = *config.timeout
	}
	if timeout <= 0 {
		return nil, invalid("give a timeout above 0")
	}
	transport := &transportSource{base: config.tls.Clone(), caFile: config.caFile, certFile: config.certFile, keyFile: config.keyFile}
	if _, err := transport.get(0); err != nil {
		return nil, invalid("cannot set TLS up: %v", err).because(err)
	}
	if config.tracerProvider == nil {
		config.tracerProvider = otel.GetTracerProvider()
	}
	c := &Client{
		transport:     transport,
		tokens:        &tokenSource{path: config.tokenFile, token: &config.token},
		timeout:       timeout,
		hasOwnTimeout: config.timeout != nil,
		servers:       slog.String("servers", strings.Join(addresses, ",")),
		logger:        config.logger,
		warnings:      &warnings{},
		grace:         stopGrace,
		topicGrace:    topicGrace,
		gets:          getSharer{topics: map[string]*topicGets{}},
		tracer:        config.tracerProvider.Tracer(modulePath),
	}
	if c.logger == nil {
		c.logger = slog.New(warningHandler{warnings: c.warnings})
	}
	if _, err := c.tokens.get(0); err != nil {
		return nil, invalid("cannot read the token: %v", err).because(err)
	}
	c.life, c.end = context.WithCancelCause(context.Background())
	c.nodes = &nodes{client: c, probed: make(chan struct{})}
	for _, address := range addresses {
		n := &node{address: address}
		// This checks the address, and does not connect yet.
		conn, err := c.acquire(n, mainLane)
		if err != nil {
			c.Close()
			return nil, err
		}
		c.release(conn)
		c.nodes.all = append(c.nodes.all, n)
	}
	return c, nil
}

// spawn runs f in a goroutine that Close waits for. It reports false if the client is closed.
func (c *Client) spawn(f func()) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.life.Err() != nil {
		return false
	}
	c.goroutines.Go(f)
	return true
}
