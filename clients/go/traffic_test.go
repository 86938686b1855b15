package kelda

import (
	"bytes"
	"io"
	"net"
	"testing"
	"testing/iotest"
	"time"
)

// replay is a connection that reads given bytes, and discards all that is written.
type replay struct {
	net.Conn
	source io.Reader
}

func (r replay) Read(p []byte) (int, error) { return r.source.Read(p) }
func (replay) Write(p []byte) (int, error)  { return len(p), nil }

func frame(kind, flags byte, length int) []byte {
	return append([]byte{0, byte(length >> 8), byte(length), kind, flags, 0, 0, 0, 1}, make([]byte, length)...)
}

func TestOnlyThePartsOfATransferAreASignOfLife(t *testing.T) {
	heartbeats := bytes.Repeat(frame(frameData, 0, 100), 1000)
	for name, it := range map[string]struct {
		written int
		arrived []byte
		isLife  bool
	}{
		"heartbeats":                     {0, heartbeats, false},
		"half of a large frame":          {0, append(heartbeats, frame(frameData, 0, 1<<15)[:1<<14]...), true},
		"an upload without an answer":    {1 << 20, nil, false},
		"the answer to a ping":           {1 << 20, frame(framePing, flagAck, 8), false},
		"a ping of an idle broker":       {100, frame(framePing, 0, 8), false},
		"a ping during an upload":        {1 << 20, frame(framePing, 0, 8), true},
		"a window for a heartbeat":       {100, frame(frameWindowUpdate, 0, 4), false},
		"a window for part of an upload": {1 << 14, frame(frameWindowUpdate, 0, 4), true},
	} {
		for _, source := range []io.Reader{bytes.NewReader(it.arrived), iotest.OneByteReader(bytes.NewReader(it.arrived))} {
			m := &meter{Conn: replay{source: source}, owner: &connection{node: &node{}}}
			must(m.Write(make([]byte, it.written)))
			must(io.ReadAll(m))
			if m.owner.traffic.movedAt.get().IsZero() == it.isLife {
				t.Errorf("%s: want a sign of life: %v", name, it.isLife)
			}
		}
	}
}

func TestTheBytesOfOtherStreamsExcuseASilenceOnlyAsFarAsTheyCanBeAhead(t *testing.T) {
	r := &route{conn: &connection{node: &node{}}}
	w, m := r.beginWait(time.Now().Add(-time.Minute)), meter{owner: r.conn}
	m.move(messageBytesMax)
	equal(t, r.aliveAt(w).After(w.since), true)
	m.move(aheadBytesMax)
	equal(t, r.aliveAt(w), w.since)
}

func TestATimeoutDuringALargeUploadGivesTheNextMoreTime(t *testing.T) {
	r := &route{conn: &connection{node: &node{}}}
	r.blameLink(silenceError(answerTimeout))
	equal(t, r.conn.node.isSlow(), false)
	r.uploadBytes.Store(1 << 20)
	r.blameLink(timeoutError())
	equal(t, r.aliveAt(r.beginWait(t0)), t0)
	r.blameLink(silenceError(answerTimeout))
	equal(t, r.aliveAt(r.beginWait(t0)), t0.Add(128*time.Second))
}
