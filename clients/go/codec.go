package kelda

import (
	"bytes"
	"errors"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// sharedBytesMin is the size from which a batch stays in the memory of its message. A smaller one is copied, so that a program
// that keeps it does not keep the whole message.
const sharedBytesMin = 32 << 10

// The fields that lead from a message to the bytes of a batch.
const (
	tagResponseRecords = 2<<3 | byte(protowire.BytesType)
	tagRecordsBatch    = 3<<3 | byte(protowire.BytesType)
	tagStoredBatch     = 3<<3 | byte(protowire.BytesType)
	tagBatchRecords    = 4<<3 | byte(protowire.BytesType)
)

var withStreamCodec = grpc.ForceCodecV2(streamCodec{})

// streamCodec is protobuf with fewer copies, for the streams that carry records.
type streamCodec struct{}

// Name is empty, which leaves the content type as it is.
func (streamCodec) Name() string { return "" }

// Marshal takes a message, or its encoding, which gRPC frees.
func (streamCodec) Marshal(message any) (mem.BufferSlice, error) {
	if encoded, ok := message.(mem.BufferSlice); ok {
		return encoded, nil
	}
	encoded, err := proto.Marshal(message.(proto.Message))
	return mem.BufferSlice{mem.SliceBuffer(encoded)}, err
}

// Unmarshal fills an empty message, which keeps no reference to the frames.
func (streamCodec) Unmarshal(frames mem.BufferSlice, message any) error {
	if response, ok := message.(*keldav1.ConsumeResponse); ok && frames.Len() >= sharedBytesMin {
		parts := make([][]byte, len(frames))
		for i, frame := range frames {
			parts[i] = frame.ReadOnlyData()
		}
		// Unlike make, Join does not clear the memory first.
		return decodeConsumeResponse(bytes.Join(parts, nil), response)
	}
	whole := frames.MaterializeToBuffer(&buffers)
	defer whole.Free()
	return proto.Unmarshal(whole.ReadOnlyData(), message.(proto.Message))
}

func decodeConsumeResponse(encoded []byte, response *keldav1.ConsumeResponse) error {
	return decodeExcept(encoded, response, tagResponseRecords, func(encoded []byte) error {
		if response.GetRecords() == nil {
			response.Event = &keldav1.ConsumeResponse_Records{Records: &keldav1.ConsumeRecords{}}
		}
		records := response.GetRecords()
		return decodeExcept(encoded, records, tagRecordsBatch, func(encoded []byte) error {
			stored := &keldav1.StoredBatch{}
			records.Batches = append(records.Batches, stored)
			return decodeStoredBatch(encoded, stored)
		})
	})
}

func decodeStoredBatch(encoded []byte, stored *keldav1.StoredBatch) error {
	if len(encoded) < sharedBytesMin {
		return proto.Unmarshal(encoded, stored)
	}
	return decodeExcept(encoded, stored, tagStoredBatch, func(encoded []byte) error {
		if stored.Batch == nil {
			stored.Batch = &keldav1.RecordBatch{}
		}
		return decodeExcept(encoded, stored.Batch, tagBatchRecords, func(records []byte) error {
			stored.Batch.Records = records
			return nil
		})
	})
}

// decodeExcept gives the content of the fields with one tag to take, and merges all others into message.
func decodeExcept(encoded []byte, message proto.Message, tag byte, take func([]byte) error) (err error) {
	f := fields{rest: encoded}
	for ; err == nil && f.next(); encoded = f.rest {
		if f.tag == tag {
			err = take(f.bytes)
		} else {
			err = proto.UnmarshalOptions{Merge: true}.Unmarshal(encoded[:len(encoded)-len(f.rest)], message)
		}
	}
	if f.isMalformed {
		return errors.New("a field is malformed")
	}
	return err
}
