package kelda

import (
	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"
)

var withStreamCodec = grpc.ForceCodecV2(streamCodec{})

// streamCodec is protobuf for the streams that carry records. It clears no buffer, and copies no batch that it sends.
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

// Unmarshal fills an empty message or a lender, which keeps no reference to the frames.
func (streamCodec) Unmarshal(frames mem.BufferSlice, message any) error {
	if l, ok := message.(*lender); ok {
		return l.unmarshal(frames)
	}
	whole := frames.MaterializeToBuffer(&buffers)
	defer whole.Free()
	return proto.Unmarshal(whole.ReadOnlyData(), message.(proto.Message))
}
