package kelda

import (
	"context"
	"net"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/credentials"
)

const (
	// bulkBytes is the size from which a frame or a write is part of a transfer. Heartbeats, acks and pings are smaller, and delay
	// nothing.
	bulkBytes = 1 << 10
	// stepBytes of a transfer are one sign of life.
	stepBytes = 8 << 10

	// These are from RFC 9113.
	frameHeaderBytes  = 9
	frameData         = 0
	framePing         = 6
	frameWindowUpdate = 8
	flagAck           = 1
)

// origin gives instants the monotonic clock.
var origin = time.Now()

// instant is a time that goroutines share. Its zero value is long ago.
type instant struct{ sinceOrigin atomic.Int64 }

func (i *instant) set(at time.Time) { i.sinceOrigin.Store(int64(at.Sub(origin))) }

func (i *instant) get() time.Time {
	if since := i.sinceOrigin.Load(); since != 0 {
		return origin.Add(time.Duration(since))
	}
	return time.Time{}
}

// traffic shows whether large messages are under way. gRPC shows only whole ones, and one may take minutes on a slow link.
type traffic struct {
	// movedAt is the last time that the peer has sent or taken a part of one.
	movedAt instant
	// bytes counts these parts in both directions.
	bytes atomic.Int64
}

// meteredCredentials measures a connection above its TLS. A dialer of our own would turn gRPC's support for HTTPS_PROXY off.
type meteredCredentials struct {
	credentials.TransportCredentials
	conn *connection
}

func (m meteredCredentials) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	secured, info, err := m.TransportCredentials.ClientHandshake(ctx, authority, raw)
	if err != nil {
		return nil, nil, err
	}
	return &meter{Conn: secured, owner: m.conn}, info, nil
}

func (m meteredCredentials) Clone() credentials.TransportCredentials {
	return meteredCredentials{m.TransportCredentials.Clone(), m.conn}
}

// meter follows the headers of the HTTP/2 frames that arrive. One goroutine reads, and another writes.
type meter struct {
	net.Conn
	owner *connection
	// written counts the bytes of large writes, and confirmed is its value at the last sign that the peer takes them.
	written   atomic.Int64
	confirmed int64

	// header has the start of the next header, and payload is the rest of the frame before it.
	header      [frameHeaderBytes]byte
	headerBytes int
	payload     int
	isBulk      bool
	// received counts towards the next step.
	received int64
}

// Write proves nothing by itself: the socket of a frozen node takes bytes too.
func (m *meter) Write(p []byte) (int, error) {
	if len(p) >= bulkBytes {
		m.written.Add(int64(len(p)))
	}
	return m.Conn.Write(p)
}

func (m *meter) Read(p []byte) (int, error) {
	n, err := m.Conn.Read(p)
	for rest := p[:n]; len(rest) > 0; {
		taken := min(m.payload, len(rest))
		if m.payload -= taken; m.isBulk {
			m.received += int64(taken)
		}
		copied := copy(m.header[m.headerBytes:], rest[taken:])
		rest = rest[taken+copied:]
		if m.headerBytes += copied; m.headerBytes == frameHeaderBytes {
			m.beginFrame()
		}
	}
	if m.received >= stepBytes {
		m.move(m.received)
		m.received = 0
	}
	return n, err
}

func (m *meter) beginFrame() {
	kind, flags := m.header[3], m.header[4]
	m.headerBytes, m.payload = 0, int(m.header[0])<<16|int(m.header[1])<<8|int(m.header[2])
	m.isBulk = kind == frameData && m.payload >= bulkBytes
	// A broker pings while a request arrives slowly. A proxy does not pass that on, but opens its small window again and again.
	written := m.written.Load()
	if kind == framePing && flags&flagAck == 0 && written > 0 || kind == frameWindowUpdate && written-m.confirmed >= stepBytes {
		m.move(written - m.confirmed)
		m.confirmed = written
	}
}

func (m *meter) move(bytes int64) {
	now := time.Now()
	m.owner.traffic.bytes.Add(bytes)
	m.owner.traffic.movedAt.set(now)
	m.owner.node.movedAt.set(now)
}
