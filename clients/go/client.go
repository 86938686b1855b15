package kelda

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"sync"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"
	grpcbackoff "google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
)

const (
	modulePath    = "github.com/kelda-io/kelda/clients/go"
	clientVersion = "kelda-go/0.1.0"
	// messageBytesMax is the largest request, and room for the fields around its records.
	messageBytesMax = 17 << 20
)

// Client holds the connections to a cluster. It is safe for concurrent use; a program needs only one.
type Client struct {
	nodes     *nodes
	transport credentials.TransportCredentials
	tokens    *tokenSource
	timeout   time.Duration
	logger    *slog.Logger
	tracer    trace.Tracer

	// life ends with Close.
	life context.Context
	end  context.CancelCauseFunc
	// mu keeps goroutines and connections from starting after Close.
	mu         sync.Mutex
	goroutines sync.WaitGroup
}

// NewClient returns a client of the cluster that has nodes at these addresses, each "host:port". It connects on first use,
// to the node that answers first, and then spreads calls and streams over all that can serve.
//
// It fails with the code InvalidArgument if an address or an option is not valid, or a file cannot be read.
func NewClient(addresses []string, options ...ClientOption) (*Client, error) {
	config := clientConfig{timeout: time.Minute}
	for _, option := range options {
		option(&config)
	}
	if len(addresses) == 0 || config.timeout <= 0 {
		return nil, invalid("give at least one address, and a timeout above 0")
	}
	transport, err := config.credentials()
	if err != nil {
		return nil, invalid("cannot set TLS up: %v", err).because(err)
	}
	if config.tracerProvider == nil {
		config.tracerProvider = otel.GetTracerProvider()
	}
	c := &Client{
		transport: transport,
		tokens:    &tokenSource{path: config.tokenFile, token: config.token},
		timeout:   config.timeout,
		logger:    cmp.Or(config.logger, slog.New(slog.DiscardHandler)),
		tracer:    config.tracerProvider.Tracer(modulePath),
	}
	if _, err := c.tokens.get(0); err != nil {
		return nil, invalid("cannot read the token: %v", err).because(err)
	}
	c.life, c.end = context.WithCancelCause(context.Background())
	c.nodes = &nodes{client: c, probed: make(chan struct{})}
	for _, address := range addresses {
		conn, err := dial(address, transport)
		if err != nil {
			c.Close()
			return nil, invalid("write the address %q as host:port", address).because(err)
		}
		n := &node{address: address}
		n.conn.Store(conn)
		c.nodes.all = append(c.nodes.all, n)
	}
	return c, nil
}

// Close ends all calls, producers, readers and members at once, and waits for the goroutines of the client. Close
// producers and stop members first, so that they can finish their work. The error is always nil.
func (c *Client) Close() error {
	c.mu.Lock()
	c.end(ending{closedError("client")})
	c.mu.Unlock()
	for _, n := range c.nodes.all {
		// It fails only if it is closed already.
		_ = n.conn.Load().Close()
	}
	c.goroutines.Wait()
	return nil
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

// redial replaces a connection that has fallen silent, unless that is done already. A firewall may have forgotten it, and
// keepalive would notice that only after the session of a member has ended.
func (c *Client) redial(n *node, silent *grpc.ClientConn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.life.Err() != nil || n.conn.Load() != silent {
		return
	}
	// It has succeeded with the same arguments before.
	if conn, err := dial(n.address, c.transport); err == nil {
		n.conn.Store(conn)
		c.goroutines.Go(func() { _ = silent.Close() })
	}
}

func dial(address string, transport credentials.TransportCredentials) (*grpc.ClientConn, error) {
	if _, _, err := net.SplitHostPort(address); err != nil {
		return nil, err
	}
	// Passthrough resolves the name for each connection, so a node that comes back at another IP address is found at once.
	return grpc.NewClient("passthrough:///"+address,
		grpc.WithTransportCredentials(transport),
		grpc.WithUserAgent(clientVersion),
		grpc.WithDisableRetry(),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           grpcbackoff.Config{BaseDelay: backoffFirst, Multiplier: 2, Jitter: 0.5, MaxDelay: time.Second},
			MinConnectTimeout: 5 * time.Second,
		}),
		// gRPC allows no shorter time.
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 5 * time.Second}),
		// One stream can fill the pipe, and a slow reader buffers no more than its window.
		grpc.WithStaticStreamWindowSize(4<<20),
		grpc.WithStaticConnWindowSize(16<<20),
		grpc.WithWriteBufferSize(256<<10),
		grpc.WithReadBufferSize(256<<10),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(messageBytesMax), grpc.MaxCallSendMsgSize(messageBytesMax)),
	)
}
