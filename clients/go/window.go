package kelda

import "time"

const (
	// flyingBytesMax keeps appends that wait for a quota from holding up the other calls of their connection.
	flyingBytesMax = 8 << 20
	// flyingBytesFirst is the limit while nothing is known of the link, and flyingBytesMin fills one of 256 kbit/s.
	flyingBytesFirst = 256 << 10
	flyingBytesMin   = 32 << 10
	// ackTarget is about how long the bytes in flight should take.
	ackTarget = 3 * time.Second
	// proxyBodyBytes is where nginx cuts a stream by default.
	proxyBodyBytes = 1 << 20
)

// sendWindow limits the bytes in flight to those that the link carries in a few seconds. More would only delay the heartbeats of
// other streams, and be sent twice after a cut. On a LAN it reaches its maximum within some round trips.
type sendWindow struct {
	// bytes is 0 until it has changed.
	bytes int
	// acked counts the bytes of the present stream.
	acked int
	// wasCut keeps the window small until a stream has outlived the limit of a proxy.
	wasCut bool
}

func (w *sendWindow) limit() int {
	if w.bytes == 0 {
		return flyingBytesFirst
	}
	return w.bytes
}

// ack takes the size of a batch, the bytes that were in flight with it once it was sent, and the time until its ack.
func (w *sendWindow) ack(bytes, flying int, took time.Duration) {
	w.acked += bytes
	w.wasCut = w.wasCut && w.acked <= proxyBodyBytes
	if took > ackTarget {
		w.bytes = max(min(int(float64(flying)*ackTarget.Seconds()/took.Seconds()), w.limit()), flyingBytesMin)
	} else if took < ackTarget/2 && !w.wasCut && 2*flying >= w.limit() {
		// Only a window that is in use proves the link.
		w.bytes = min(w.limit()+bytes, flyingBytesMax)
	}
}

// cut takes note that a stream has broken while it owed acks.
func (w *sendWindow) cut() {
	if w.bytes, w.wasCut = min(w.limit(), flyingBytesFirst), true; w.acked == 0 {
		w.bytes = max(w.bytes/2, flyingBytesMin)
	}
}
