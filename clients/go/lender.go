package kelda

import (
	"cmp"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// reusedBytesMax is the largest buffer that a reader fills again. A message has about 1 MiB, unless one batch is larger.
const reusedBytesMax = 4 << 20

// Tags of the fields that lead from a ConsumeResponse to its batches.
const (
	tagResponseRecords = 2<<3 | byte(protowire.BytesType)
	tagRecordsBatches  = 3<<3 | byte(protowire.BytesType)
	tagStoredBatch     = 3<<3 | byte(protowire.BytesType)
)

// lender has the memory of a reader with WithBufferReuse; other readers have a nil one. Only the goroutine of the feed uses it.
//
// The program takes a step only after the records of the last, so two buffers of each kind can take turns. They come from no
// shared pool: a Close frees nothing that the program still reads, and a program that keeps a record harms only this reader.
type lender struct {
	messages, decompressed turns
	// response is the last message. Its batches are slices of a buffer.
	response *keldav1.ConsumeResponse
}

// turns are two buffers, of which the program may be reading one.
type turns struct {
	buffers      [2][]byte
	filled, lent int
}

// next returns the buffer that the program does not read.
func (t *turns) next() *[]byte {
	t.filled = 1 - t.lent
	if cap(t.buffers[t.filled]) > reusedBytesMax {
		t.buffers[t.filled] = nil
	}
	return &t.buffers[t.filled]
}

// room returns the buffer into which to decompress a batch, or nil for a new one.
func (l *lender) room() *[]byte {
	if l == nil {
		return nil
	}
	return l.decompressed.next()
}

// lend notes that the program has taken records of the last batch, and so is done with all earlier ones.
func (l *lender) lend() {
	if l != nil {
		l.messages.lent, l.decompressed.lent = l.messages.filled, l.decompressed.filled
	}
}

// receive returns the next message of a stream that has the streamCodec.
func (l *lender) receive(rpc keldav1.ConsumeService_ConsumeClient) (*keldav1.ConsumeResponse, error) {
	if l == nil {
		return rpc.Recv()
	}
	err := rpc.RecvMsg(l)
	return l.response, err
}

// unmarshal sets the response as proto.Unmarshal would, which cannot leave a field of bytes in its buffer.
func (l *lender) unmarshal(frames mem.BufferSlice) error {
	buffer, size := l.messages.next(), frames.Len()
	*buffer = emptied(*buffer, size)[:size]
	frames.CopyTo(*buffer)
	l.response = &keldav1.ConsumeResponse{}
	return mergeExcept(*buffer, l.response, tagResponseRecords, func(encoded []byte) error {
		records := cmp.Or(l.response.GetRecords(), &keldav1.ConsumeRecords{})
		l.response.Event = &keldav1.ConsumeResponse_Records{Records: records}
		return mergeExcept(encoded, records, tagRecordsBatches, func(encoded []byte) error {
			stored := &keldav1.StoredBatch{}
			records.Batches = append(records.Batches, stored)
			return mergeExcept(encoded, stored, tagStoredBatch, func(encoded []byte) error {
				stored.Batch = cmp.Or(stored.Batch, &keldav1.RecordBatch{})
				return mergeExcept(encoded, stored.Batch, tagBatchRecords, func(content []byte) error {
					stored.Batch.Records = content
					return nil
				})
			})
		})
	})
}

// mergeExcept merges the encoded fields into message, except those with this tag, whose content goes to take.
func mergeExcept(encoded []byte, message proto.Message, tag byte, take func([]byte) error) error {
	merge := proto.UnmarshalOptions{Merge: true}
	f := fields{rest: encoded}
	for left := len(f.rest); f.next(); left = len(f.rest) {
		if f.tag != tag {
			continue
		}
		if err := cmp.Or(merge.Unmarshal(encoded[:len(encoded)-left], message), take(f.bytes)); err != nil {
			return err
		}
		encoded = f.rest
	}
	// This also reports a malformed field.
	return merge.Unmarshal(encoded, message)
}
