package kelda

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// recordAt returns a record whose bytes tell its place.
func recordAt(partition int32, offset int64) Record {
	place := fmt.Appendf(nil, "%d/%04d", partition, offset)
	return Record{Key: place, Value: bytes.Repeat(place, 100), Headers: []Header{{string(place), place}}, Timestamp: time.UnixMilli(1)}
}

func isAt(t *testing.T, record Record, partition int32, offset int64) {
	t.Helper()
	if !reflect.DeepEqual(record, recordAt(partition, offset)) {
		t.Fatalf("the record %d/%d was overwritten; its key is %q", partition, offset, record.Key)
	}
}

// batchesAt returns a message with a batch of two records for each compression.
func batchesAt(partition int32, base int64, codecs ...Compression) *keldav1.ConsumeResponse {
	records := &keldav1.ConsumeRecords{Partition: partition, NextOffset: base}
	for _, compression := range codecs {
		batch := must(Pack([]Record{recordAt(partition, records.NextOffset), recordAt(partition, records.NextOffset+1)}, compression))
		records.Batches = append(records.Batches, &keldav1.StoredBatch{BaseOffset: records.NextOffset, AppendTimeMs: 5, Batch: batch})
		records.NextOffset += 2
	}
	return &keldav1.ConsumeResponse{Event: &keldav1.ConsumeResponse_Records{Records: records}}
}

// lending returns a function that plays the feed of a reader of two partitions.
func lending(t *testing.T, l *lender, emit func(step) bool) func(*keldav1.ConsumeResponse) {
	p := progress{cursors: map[int32]*cursor{0: {stop: 1 << 20}, 1: {stop: 1 << 20}}, emit: emit, lender: l}
	return func(message *keldav1.ConsumeResponse) {
		is(t, streamCodec{}.Unmarshal(mem.BufferSlice{mem.SliceBuffer(must(proto.Marshal(message)))}, l), nil)
		equal(t, p.take(l.response), nil)
	}
}

func TestLentRecordsAreIntactUntilTheProgramTakesTheNextStep(t *testing.T) {
	var held step
	// A feed that offers a step has read as far ahead as it can.
	take := lending(t, &lender{}, func(s step) bool {
		for i, record := range held.records {
			isAt(t, record, held.partition, held.nextOffset-int64(len(held.records)-i))
		}
		held = s
		return true
	})
	random := rand.New(rand.NewPCG(1, 2))
	var next [2]int64
	for range 300 {
		partition, codecs := random.Int32N(2), make([]Compression, random.IntN(4))
		for i := range codecs {
			codecs[i] = compressions[random.IntN(len(compressions))]
		}
		// Some messages have no batch, and some have batches that the reader has had.
		message := batchesAt(partition, max(next[partition]-random.Int64N(5), 0), codecs...)
		take(message)
		next[partition] = max(next[partition], message.GetRecords().GetNextOffset())
	}
	equal(t, min(next[0], next[1]) > 100, true)
}

func TestALenderKeepsNoLargeBuffer(t *testing.T) {
	for _, compression := range compressions {
		l, large := &lender{}, batchAt(0, 1)
		take := lending(t, l, func(step) bool { return true })
		large.GetRecords().Batches[0].Batch = must(Pack([]Record{{Value: make([]byte, reusedBytesMax)}}, compression))
		take(large)
		take(batchesAt(0, 1, CompressionNone))
		take(batchesAt(0, 3, CompressionNone))
		for _, buffer := range slices.Concat(l.messages.buffers[:], l.decompressed.buffers[:]) {
			equal(t, cap(buffer) <= reusedBytesMax, true)
		}
	}
}

func TestOnlyAReaderWithBufferReuseOverwritesRecordsAndNeverTheirClones(t *testing.T) {
	const count = 40
	for _, compression := range compressions {
		client := consuming(func(*keldav1.ConsumeRequest) []*keldav1.ConsumeResponse {
			messages := []*keldav1.ConsumeResponse{started(0, count, 60_000)}
			for base := int64(0); base < count; base += 2 {
				messages = append(messages, batchesAt(0, base, compression))
			}
			return append(messages, &keldav1.ConsumeResponse{Event: &keldav1.ConsumeResponse_End{}})
		}).client(t)
		for _, options := range [][]ReaderOption{nil, {WithBufferReuse()}} {
			var clones []ConsumedRecord
			places := map[*byte]bool{}
			for record, err := range must(client.NewReader(t.Context(), "t", options...)).Records(t.Context()) {
				isAt(t, must(record, err).Record, 0, record.Offset)
				clones, places[&record.Value[0]] = append(clones, record.Clone()), true
			}
			equal(t, len(clones), count)
			equal(t, len(places) < count/2, options != nil)
			equal(t, len(places) == count, options == nil)
			for _, clone := range clones {
				isAt(t, clone.Record, 0, clone.Offset)
			}
		}
	}
}

func TestALentRecordOutlivesReconnectsAndTheClose(t *testing.T) {
	for _, compression := range compressions {
		var streams atomic.Int32
		client := (&broker{consume: func(_ *keldav1.ConsumeRequest, s keldav1.ConsumeService_ConsumeServer) error {
			_ = s.Send(started(0, 0, 60_000))
			switch streams.Add(1) {
			case 1:
				_ = s.Send(batchesAt(0, 0, compression))
				_ = s.Send(batchesAt(0, 2, compression))
				return errCut
			case 2:
				for range 3 {
					_ = s.Send(batchesAt(0, 0, compression))
				}
				return errCut
			}
			_ = s.Send(batchesAt(0, 4, compression))
			_ = s.Send(batchesAt(0, 6, compression))
			return hang(s.Context())
		}}).client(t)
		r := must(client.NewReader(t.Context(), "t", WithFollow(), WithBufferReuse()))
		var record ConsumedRecord
		for offset := range int64(6) {
			is(t, errorOf(r.Next(ended())), context.Canceled)
			if record = must(r.Next(t.Context())); offset == 3 {
				until(t, func() bool { return streams.Load() == 3 })
			}
			isAt(t, record.Record, 0, offset)
		}
		closed := background(r.Close)
		isAt(t, record.Record, 0, 5)
		is(t, await(t, closed), nil)
		isAt(t, record.Record, 0, 5)
	}
}

func TestAReaderWithBufferReuseVerifiesChecksums(t *testing.T) {
	message := batchesAt(0, 0, CompressionNone, CompressionNone)
	message.GetRecords().Batches[1].Batch.Records[100] ^= 1
	client := consuming(func(*keldav1.ConsumeRequest) []*keldav1.ConsumeResponse {
		return []*keldav1.ConsumeResponse{started(0, 4, 60_000), message}
	}).client(t)
	r := must(client.NewReader(t.Context(), "t", WithBufferReuse()))
	for offset := range int64(2) {
		isAt(t, must(r.Next(t.Context())).Record, 0, offset)
	}
	equal(t, status.Code(errorOf(r.Next(t.Context()))), codes.DataLoss)
}

func TestACloneTellsNilFromEmpty(t *testing.T) {
	for _, sample := range samples {
		record := ConsumedRecord{Record: sample, Topic: "t", Offset: 3}
		equal(t, reflect.DeepEqual(record.Clone(), record), true)
	}
}

func FuzzALenderDecodesAsTheGeneratedCodeDoes(f *testing.F) {
	records, other := must(proto.Marshal(batchesAt(1, 7, CompressionLZ4, CompressionZstd))), must(proto.Marshal(started(1, 2, 3)))
	unknown := []byte{0xf8, 0x07, 1}
	for _, parts := range [][][]byte{
		{}, {records}, {other}, {records, records}, {records, other}, {other, unknown, records, unknown},
		{records[:len(records)-1]}, {records, {0xff}}, {{0x12, 6, 0x1a, 4, 0x1a, 2, 0x22, 1}},
	} {
		f.Add(slices.Concat(parts...))
	}
	f.Fuzz(func(t *testing.T, encoded []byte) {
		var want keldav1.ConsumeResponse
		var l lender
		err := l.unmarshal(mem.BufferSlice{mem.SliceBuffer(encoded[:len(encoded)/2]), mem.SliceBuffer(encoded[len(encoded)/2:])})
		equal(t, err == nil, proto.Unmarshal(encoded, &want) == nil)
		equal(t, err != nil || proto.Equal(l.response, &want), true)
	})
}
