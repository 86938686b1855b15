package kelda

import (
	"math/bits"
	"sync"
)

// buffers has the memory of batches and messages that the program never sees. The garbage collector empties it when it is idle.
var buffers bufferPool

// bufferPool is a mem.BufferPool with a class for each power of two. That of gRPC clears 1 MiB for any message above 32 KiB.
type bufferPool [bits.UintSize]sync.Pool

// Get returns a buffer of this length, which may have old content.
func (p *bufferPool) Get(length int) *[]byte {
	class := bits.Len(uint(max(length, 1) - 1))
	if buffer, ok := p[class].Get().(*[]byte); ok {
		*buffer = (*buffer)[:length]
		return buffer
	}
	buffer := make([]byte, length, 1<<class)
	return &buffer
}

// Put takes a buffer of Get back.
func (p *bufferPool) Put(buffer *[]byte) { p[bits.Len(uint(cap(*buffer)))-1].Put(buffer) }

// grow returns the content of b, which is nil or from this pool, with at least this capacity.
func (p *bufferPool) grow(b []byte, capacity int) []byte {
	if cap(b) >= capacity {
		return b
	}
	grown := append((*p.Get(capacity))[:0], b...)
	if old := b; old != nil {
		p.Put(&old)
	}
	return grown
}

// emptied returns b without its content, or a new buffer if b has less than this capacity.
func emptied(b []byte, capacity int) []byte {
	if cap(b) < capacity {
		return make([]byte, 0, capacity)
	}
	return b[:0]
}
