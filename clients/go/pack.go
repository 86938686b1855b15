package kelda

import (
	"hash/crc32"
	"math"
	"slices"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

const (
	batchRecordsMax      = 1 << 16
	decompressedBytesMax = 16 << 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Pack encodes records as a batch, for programs that call the generated stubs. A [Producer] packs by itself.
//
// It fails with the code InvalidArgument unless there are 1 to 65,536 records, their delays are valid, and the
// compression is known.
func Pack(records []Record, compression Compression) (*keldav1.RecordBatch, error) {
	if len(records) == 0 || len(records) > batchRecordsMax || !compression.isKnown() {
		return nil, invalid("a batch needs 1 to %d records and a known compression", batchRecordsMax)
	}
	var encoded []byte
	for _, record := range records {
		if err := record.resolveDelay(); err != nil {
			return nil, err
		}
		encoded = appendRecord(encoded, &record, recordSize(&record))
	}
	return newBatch(compress(encoded, compression), len(records), compression), nil
}

// Unpack returns the records of a batch, which may share its memory. A [Reader] unpacks by itself.
//
// It fails with the code DataLoss if the checksum or the count is wrong, if the batch is malformed, or if it decompresses to
// more than 16 MiB.
func Unpack(batch *keldav1.RecordBatch) ([]Record, error) {
	records, err := unpack(batch, nil, nil)
	return records, err.orNil()
}

func newBatch(content []byte, count int, compression Compression) *keldav1.RecordBatch {
	return &keldav1.RecordBatch{
		Compression: keldav1.Compression(compression),
		RecordCount: int32(count),
		Crc32C:      crc32.Checksum(content, castagnoli),
		Records:     content,
	}
}

// unpack reuses the memory of spare, which is nil or an earlier result. Unless room is nil, it decompresses into that buffer,
// and replaces one that is too small.
func unpack(batch *keldav1.RecordBatch, spare []Record, room *[]byte) ([]Record, *Error) {
	count := int(batch.GetRecordCount())
	if count < 1 || count > batchRecordsMax {
		return nil, newError(codes.DataLoss, "a batch claims %d records", count)
	}
	if crc32.Checksum(batch.GetRecords(), castagnoli) != batch.GetCrc32C() {
		return nil, newError(codes.DataLoss, "the checksum of a batch does not match its bytes")
	}
	if room == nil {
		room = new([]byte)
	}
	compression := Compression(batch.GetCompression())
	encoded, err := decompress(batch.GetRecords(), compression, *room)
	if err != nil {
		return nil, newError(codes.DataLoss, "cannot decompress a batch: %v", err)
	}
	if compression > CompressionNone {
		*room = encoded
	}
	clear(spare)
	records := slices.Grow(spare[:0], count)[:count]
	found := 0
	f := fields{rest: encoded}
	for f.next() {
		if f.tag != tagRecord {
			continue
		}
		f.isMalformed = found == count || !decodeRecord(f.bytes, &records[found])
		found++
	}
	if f.isMalformed || found != count {
		return nil, newError(codes.DataLoss, "a batch does not consist of %d well-formed records", count)
	}
	return records, nil
}

// place gives the append time to those records of a stored batch that have no timestamp. It returns their offsets if the batch
// is sparse, and the offset after the last.
func place(stored *keldav1.StoredBatch, records []Record) (offsets []int64, end int64, err *Error) {
	const offsetMax = math.MaxInt64 - batchRecordsMax
	holes, deltas, timeMs := stored.GetHoles(), stored.GetAppendTimeDeltasMs(), stored.GetAppendTimeMs()
	if end = stored.GetBaseOffset(); end < 0 || end > offsetMax {
		return nil, 0, protocolError("an offset is out of range")
	}
	if len(deltas) != len(holes) || len(holes) > 0 && len(holes) != len(records) {
		return nil, 0, newError(codes.DataLoss, "a batch of %d records has %d holes and %d times", len(records), len(holes), len(deltas))
	}
	if len(holes) > 0 {
		offsets = make([]int64, len(holes))
	}
	for i := range records {
		if offsets != nil {
			if holes[i] >= uint64(offsetMax-end) {
				return nil, 0, newError(codes.DataLoss, "a hole of a batch ends beyond the highest offset")
			}
			end, timeMs = end+int64(holes[i]), timeMs+deltas[i]
			offsets[i] = end
		}
		if end++; records[i].Timestamp.IsZero() {
			records[i].Timestamp = time.UnixMilli(timeMs)
		}
	}
	return offsets, end, nil
}
