package kelda

import (
	"crypto/rand"
	"math"
	"sync"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// idleWritersMax is as many as can have a call to one node at a time.
const idleWritersMax = connectionsMax * routesMax

// writerPool lends each write a writer, by which the broker recognises its repeats. A writer costs the broker a session, so the
// last one to come back is the first to go out.
type writerPool struct {
	mu   sync.Mutex
	idle []*keldav1.KeyWriter
}

func newKeyWriter() *keldav1.KeyWriter { return &keldav1.KeyWriter{Id: rand.Text()} }

// take returns a writer with a sequence that it has not used.
func (p *writerPool) take() *keldav1.KeyWriter {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.idle) == 0 {
		return newKeyWriter()
	}
	writer := p.idle[len(p.idle)-1]
	p.idle = p.idle[:len(p.idle)-1]
	writer.Sequence++
	return writer
}

func (p *writerPool) give(writer *keldav1.KeyWriter) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if writer.Sequence < math.MaxInt32 && len(p.idle) < idleWritersMax {
		p.idle = append(p.idle, writer)
	}
}

func refusesWriter(err *Error) bool {
	return err != nil && (err.Reason == ErrSessionNotOwned || err.Reason == ErrProducerFenced)
}
