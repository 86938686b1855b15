package kelda

import (
	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

var withStreamCodec = grpc.ForceCodecV2(streamCodec{})

// streamCodec is protobuf for the calls that carry records. It clears no buffer, and copies no batch of a producer.
type streamCodec struct{}

// Name is empty, which leaves the content type as it is.
func (streamCodec) Name() string { return "" }

// Marshal takes a message, or its encoding, which gRPC frees.
func (streamCodec) Marshal(message any) (mem.BufferSlice, error) {
	if encoded, ok := message.(mem.BufferSlice); ok {
		return encoded, nil
	}
	if request, ok := message.(*keldav1.TransactRequest); ok {
		buffer := buffers.Get(proto.Size(request))
		_, err := proto.MarshalOptions{UseCachedSize: true}.MarshalAppend((*buffer)[:0], request)
		return mem.BufferSlice{mem.NewBuffer(buffer, &buffers)}, err
	}
	encoded, err := proto.Marshal(message.(proto.Message))
	return mem.BufferSlice{mem.SliceBuffer(encoded)}, err
}

// Unmarshal fills an empty message or a lender, which keeps no reference to the frames.
func (streamCodec) Unmarshal(frames mem.BufferSlice, message any) error {
	if l, ok := message.(*lender); ok {
		return l.unmarshal(frames)
	}
	whole := frames.MaterializeToBuffer(&buffers)
	defer whole.Free()
	return proto.Unmarshal(whole.ReadOnlyData(), message.(proto.Message))
}
