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

// largeResponse has batches that are copied and one that is not, and unknown fields at each level.
func largeResponse() *keldav1.ConsumeResponse {
	records := &keldav1.ConsumeRecords{Partition: 3, NextOffset: 9}
	for i, size := range []int{1, sharedBytesMin, 2} {
		batch := must(Pack([]Record{{Value: bytes.Repeat([]byte{7}, size)}}, CompressionNone))
		records.Batches = append(records.Batches, &keldav1.StoredBatch{BaseOffset: int64(i), AppendTimeMs: 5, Batch: batch})
	}
	response := &keldav1.ConsumeResponse{Event: &keldav1.ConsumeResponse_Records{Records: records}}
	for _, message := range []proto.Message{response, records, records.Batches[1], records.Batches[1].Batch} {
		message.ProtoReflect().SetUnknown([]byte{0xf8, 0x07, 1})
	}
	return response
}

func TestTheCodecDecodesLikeTheGeneratedCodeAndLetsGoOfItsFrames(t *testing.T) {
	sound := must(proto.Marshal(largeResponse()))
	inputs := [][]byte{sound, slices.Concat(sound, sound), sound[:len(sound)-1], must(proto.Marshal(batchAt(0, 2)))}
	for at := range 64 {
		damaged := bytes.Clone(sound)
		damaged[at] ^= 0x17
		inputs = append(inputs, damaged)
	}
	for _, encoded := range inputs {
		var frames mem.BufferSlice
		lent := bytes.Clone(encoded)
		for frame := range slices.Chunk(lent, 16<<10) {
			frames = append(frames, mem.SliceBuffer(frame))
		}
		var got, want keldav1.ConsumeResponse
		isValid := streamCodec{}.Unmarshal(frames, &got) == nil
		clear(lent)
		equal(t, isValid, proto.Unmarshal(encoded, &want) == nil)
		equal(t, !isValid || proto.Equal(&got, &want), true)
	}
}

func TestOnlyALargeBatchSharesTheMemoryOfItsMessage(t *testing.T) {
	encoded := must(proto.Marshal(largeResponse()))
	var response keldav1.ConsumeResponse
	is(t, decodeConsumeResponse(encoded, &response), nil)
	clear(encoded)
	for i, stored := range response.GetRecords().Batches {
		equal(t, stored.Batch.Records[0] == 0, i == 1)
	}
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
