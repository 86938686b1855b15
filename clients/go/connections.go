package kelda

import (
	"slices"
	"time"

	"google.golang.org/grpc"
	grpcbackoff "google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/experimental"
	"google.golang.org/grpc/keepalive"
)

const (
	// routesMax is the number of calls and streams of a connection. A broker takes 256 and nginx 128; gRPC would make further
	// ones wait for the end of a stream.
	routesMax = 100
	// connectionsMax is the number of connections to a node in one lane. They carry more than a node takes by default.
	connectionsMax = 64
	// messageBytesMax is the largest request, and room for the fields around its records.
	messageBytesMax = 17 << 20
	// transportPatience is the time for a dial, and for the answer to a ping. On a slow link, both wait behind the bytes of others.
	transportPatience     = 5 * time.Second
	slowTransportPatience = time.Minute
)

// lane says which routes may share a connection. Appends that wait for a quota hold up all that their connection sends, so
// they stay apart from calls and from the heartbeats of members.
type lane int

const (
	mainLane lane = iota
	appendLane
)

// connection is one of those to a node. The client's mutex guards it.
type connection struct {
	*grpc.ClientConn
	node      *node
	lane      lane
	routes    int
	transport *transport
	traffic   traffic
	// isSlow gives it the slowTransportPatience.
	isSlow bool
	// A retired connection takes no more routes, and closes after its last.
	isRetired bool
}

// acquire returns a connection with room for one more route, which the caller must release. It does not wait.
func (c *Client) acquire(n *node, l lane) (*connection, *Error) {
	transport, _ := c.transport.get(fileAgeMax)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.life.Err() != nil {
		return nil, contextError(c.life)
	}
	isSlow := n.isSlow()
	for _, conn := range n.connections {
		conn.isRetired = conn.isRetired || conn.transport != transport || conn.isSlow != isSlow
	}
	c.closeRetired(n)
	full := 0
	for _, conn := range n.connections {
		if conn.lane != l || conn.isRetired {
			continue
		}
		if conn.routes < routesMax {
			conn.routes++
			return conn, nil
		}
		full++
	}
	if full == connectionsMax {
		return nil, newError(codes.ResourceExhausted, "the client has %d calls and streams to %s", full*routesMax, n.address)
	}
	conn := &connection{node: n, lane: l, routes: 1, transport: transport, isSlow: isSlow}
	if err := conn.dial(); err != nil {
		return nil, invalid("write the address %q as host:port", n.address).because(err)
	}
	n.connections = append(n.connections, conn)
	return conn, nil
}

func (c *Client) release(conn *connection) {
	c.mu.Lock()
	defer c.mu.Unlock()
	conn.routes--
	c.closeRetired(conn.node)
}

// retire replaces the connections to a node after one has fallen silent. A firewall may have forgotten them, and keepalive
// would notice that only after the session of a member has ended. Their other routes go on: the fault may be that of one stream.
func (c *Client) retire(silent *connection) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !silent.isRetired {
		c.retireAll(silent.node)
	}
}

// retireAll lets the next route to a node connect anew. The caller holds mu.
func (c *Client) retireAll(n *node) {
	for _, conn := range n.connections {
		conn.isRetired = true
	}
	c.closeRetired(n)
}

// closeRetired closes the retired connections that have no route. The caller holds mu.
func (c *Client) closeRetired(n *node) {
	n.connections = slices.DeleteFunc(n.connections, func(conn *connection) bool {
		isDone := conn.isRetired && conn.routes == 0
		if isDone {
			c.closeConnection(conn)
		}
		return isDone
	})
}

// closeConnection does not wait, because a silent connection takes seconds to close. The caller holds mu.
func (c *Client) closeConnection(conn *connection) {
	// It fails only if it is closed already.
	c.goroutines.Go(func() { _ = conn.Close() })
}

func (conn *connection) dial() (err error) {
	patience := transportPatience
	if conn.isSlow {
		patience = slowTransportPatience
	}
	// Passthrough resolves the name for each connection, so a node that comes back at another IP address is found at once.
	conn.ClientConn, err = grpc.NewClient("passthrough:///"+conn.node.address,
		grpc.WithTransportCredentials(meteredCredentials{conn.transport.credentials, conn}),
		grpc.WithUserAgent(clientVersion),
		grpc.WithDisableRetry(),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           grpcbackoff.Config{BaseDelay: backoffFirst, Multiplier: 2, Jitter: 0.5, MaxDelay: time.Second},
			MinConnectTimeout: patience,
		}),
		// gRPC allows no shorter time.
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: patience}),
		// One stream can fill the pipe, and a slow reader buffers no more than its window.
		grpc.WithStaticStreamWindowSize(4<<20),
		grpc.WithStaticConnWindowSize(16<<20),
		grpc.WithWriteBufferSize(256<<10),
		grpc.WithReadBufferSize(256<<10),
		// The pool of gRPC clears the buffer of each frame before it fills it.
		experimental.WithBufferPool(&buffers),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(messageBytesMax), grpc.MaxCallSendMsgSize(messageBytesMax)),
	)
	return err
}
