package kelda

import (
	"bytes"
	"math"
	"slices"
	"testing"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

func TestADecodedMessageOutlivesItsFramesAndTheNextMessage(t *testing.T) {
	var got, want [2]*keldav1.RecordBatch
	for i := range got {
		got[i], want[i] = &keldav1.RecordBatch{}, newBatch(bytes.Repeat([]byte{byte(i + 1)}, 40_000-i), 1, CompressionNone)
		encoded := must(proto.Marshal(want[i]))
		var frames mem.BufferSlice
		for frame := range slices.Chunk(encoded, 16<<10) {
			frames = append(frames, mem.SliceBuffer(frame))
		}
		is(t, streamCodec{}.Unmarshal(frames, got[i]), nil)
		clear(encoded)
	}
	equal(t, proto.Equal(got[0], want[0]) && proto.Equal(got[1], want[1]), true)
}

func TestAnAppendHasAllFieldsAndIsCompressedOnlyIfThatSavesBytes(t *testing.T) {
	for size, used := range map[int]Compression{1: CompressionNone, 20_000: CompressionLZ4} {
		for _, partition := range []int32{0, math.MaxInt32} {
			record := Record{Value: make([]byte, size)}
			b := newOutbox().add(partition, &record, recordSize(&record), t0)
			b.correlationID, b.sequence = math.MaxUint64, math.MaxInt64
			sent := b.lend()
			var got keldav1.ProduceStreamRequest
			is(t, proto.Unmarshal(encodeAppend(&sent, CompressionLZ4).Materialize(), &got), nil)
			equal(t, proto.Equal(got.GetAppend(), &keldav1.ProduceAppend{
				CorrelationId: b.correlationID, Partition: &partition, Sequence: b.sequence,
				Payload: &keldav1.ProduceAppend_Batch{Batch: must(Pack([]Record{record}, used))},
			}), true)
		}
	}
}

func TestABatchKeepsItsBytesForARepeatAndWhileItIsSent(t *testing.T) {
	o := newOutbox()
	o.batchBytes, o.bufferBytes = 10_000, 1<<20
	fill := func(partition int32) (b *batch) {
		record := Record{Value: bytes.Repeat([]byte{byte(partition)}, 1500)}
		for range 4 {
			b = o.add(partition, &record, recordSize(&record), t0)
		}
		return b
	}
	b := fill(1)
	first, second := b.lend(), b.lend()
	encodeAppend(&first, CompressionNone).Free()
	fill(2)
	request := encodeAppend(&second, CompressionNone)
	o.expire(t0.Add(o.deliveryTimeout), silenceError(0))
	fill(0)
	equal(t, bytes.Count(request.Materialize(), bytes.Repeat([]byte{1}, 1500)), 4)
}
