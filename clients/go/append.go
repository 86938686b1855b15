package kelda

import (
	"hash/crc32"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
)

// Tags of ProduceStreamRequest, ProduceAppend and RecordBatch.
const (
	tagRequestAppend       = 2<<3 | byte(protowire.BytesType)
	tagAppendCorrelationID = 1<<3 | byte(protowire.VarintType)
	tagAppendPartition     = 2<<3 | byte(protowire.VarintType)
	tagAppendBatch         = 4<<3 | byte(protowire.BytesType)
	tagAppendSequence      = 5<<3 | byte(protowire.VarintType)
	tagBatchCompression    = 1<<3 | byte(protowire.VarintType)
	tagBatchCount          = 2<<3 | byte(protowire.VarintType)
	tagBatchChecksum       = 3<<3 | byte(protowire.Fixed32Type)
	tagBatchRecords        = 4<<3 | byte(protowire.BytesType)
)

// headBytes is enough for all fields of a request but its records.
const headBytes = 64

// encodeAppend returns the ProduceStreamRequest for a batch from lend, and takes its reference over. The generated code would
// copy the records.
func encodeAppend(b *batch, compression Compression) mem.BufferSlice {
	content := b.shared
	// Only if it saves bytes, so that the batch stays within the limit that its records kept.
	if compressed := compress(b.encoded, compression); len(compressed) < len(b.encoded) {
		content.Free()
		content = mem.SliceBuffer(compressed)
	} else {
		compression = CompressionNone
	}
	// Each message ends with the next inner one, so all of them end with the records.
	enclose := func(head []byte, tag byte, inner []byte) []byte {
		return append(appendNumber(head, tag, uint64(len(inner)+content.Len())), inner...)
	}
	packed := appendNumber(make([]byte, 0, headBytes), tagBatchCompression, uint64(compression))
	packed = appendNumber(packed, tagBatchCount, uint64(b.count))
	packed = protowire.AppendFixed32(append(packed, tagBatchChecksum), crc32.Checksum(content.ReadOnlyData(), castagnoli))
	packed = enclose(packed, tagBatchRecords, nil)

	head := appendNumber(make([]byte, 0, headBytes), tagAppendCorrelationID, b.correlationID)
	head = appendNumber(head, tagAppendPartition, uint64(b.partition))
	head = appendNumber(head, tagAppendSequence, uint64(b.sequence))
	head = enclose(head, tagAppendBatch, packed)
	return mem.BufferSlice{mem.SliceBuffer(enclose(make([]byte, 0, headBytes), tagRequestAppend, head)), content}
}

func appendNumber(b []byte, tag byte, number uint64) []byte {
	return protowire.AppendVarint(append(b, tag), number)
}
