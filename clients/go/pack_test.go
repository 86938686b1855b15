package kelda

import (
	"bytes"
	"reflect"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

var (
	compressions = []Compression{CompressionNone, CompressionLZ4, CompressionZstd, CompressionGzip}
	samples      = []Record{
		{},
		{Key: []byte{}, Value: []byte{}, Timestamp: time.UnixMilli(0)},
		{Key: []byte("k"), Value: bytes.Repeat([]byte("v"), 300_000), Headers: []Header{{"a", []byte("1")}, {"a", nil}, {}}},
		{Timestamp: time.UnixMilli(-5), DeliverAt: time.UnixMilli(1 << 40), TTL: time.Minute},
	}
)

func TestRecordsSurviveEachCompression(t *testing.T) {
	for _, compression := range compressions {
		// The second time, the codec comes from its pool.
		for range 2 {
			equal(t, reflect.DeepEqual(must(Unpack(must(Pack(samples, compression)))), samples), true)
		}
	}
}

func TestTheEncodingIsThatOfTheGeneratedCode(t *testing.T) {
	encoded := must(Pack(samples, CompressionNone)).Records
	var set keldav1.RecordSet
	is(t, proto.Unmarshal(encoded, &set), nil)
	equal(t, bytes.Equal(must(proto.Marshal(&set)), encoded), true)
	for i, record := range set.Records {
		equal(t, reflect.DeepEqual(recordFromProto(record), samples[i]), true)
	}
}

func TestADamagedBatchIsDataLoss(t *testing.T) {
	sound := must(Pack(samples, CompressionNone)).Records
	damaged := []*keldav1.RecordBatch{
		nil,
		{RecordCount: 4, Records: sound},
		newBatch(sound, 3, CompressionNone),
		newBatch(sound, 5, CompressionNone),
		newBatch(sound[:len(sound)-1], 4, CompressionNone),
		newBatch(sound, 4, 99),
	}
	for _, compression := range compressions {
		damaged = append(damaged, must(Pack([]Record{{Value: make([]byte, decompressedBytesMax)}}, compression)))
	}
	for _, batch := range damaged {
		_, err := Unpack(batch)
		equal(t, status.Code(err), codes.DataLoss)
	}
}

func TestAZstdFrameNeedNotTellItsSize(t *testing.T) {
	for size, want := range map[int]codes.Code{3 << 20: codes.OK, decompressedBytesMax: codes.DataLoss} {
		var frame bytes.Buffer
		writer := must(zstd.NewWriter(&frame, zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest)))
		must(writer.Write(must(Pack([]Record{{Value: make([]byte, size)}}, CompressionNone)).Records))
		is(t, writer.Close(), nil)
		_, err := Unpack(newBatch(frame.Bytes(), 1, CompressionZstd))
		equal(t, status.Code(err), want)
	}
}

func TestAnAppendToAValueLeavesTheNextRecordAlone(t *testing.T) {
	records := must(Unpack(must(Pack([]Record{{Value: []byte("a")}, {Value: []byte("b")}}, CompressionNone))))
	_ = append(records[0].Value, "xxxxx"...)
	equal(t, string(records[1].Value), "b")
}

func FuzzUnpack(f *testing.F) {
	for _, compression := range compressions {
		f.Add(must(Pack(samples[:2], compression)).Records, int32(compression))
	}
	f.Fuzz(func(t *testing.T, content []byte, compression int32) {
		if records, err := Unpack(newBatch(content, 2, Compression(compression))); err == nil {
			equal(t, len(records), 2)
		}
	})
}

func TestHashesAreThoseThatKafkaPublishes(t *testing.T) {
	hashes := map[string]int32{"21": -973932308, "foobar": -790332482, "a-little-bit-long-string": -985981536, "abc": 479470107}
	for key, hash := range hashes {
		equal(t, int32(murmur2([]byte(key))), hash)
	}
	equal(t, PartitionForKey([]byte("21"), 1000), 340)
}

func TestAPositionHasOneText(t *testing.T) {
	const text = "18446744073709551615:0=120,2=0,10=9223372036854775807"
	equal(t, must(ParsePosition(text)).String(), text)
	for _, bad := range []string{"", "7", "7:0", "7:0=1,", "7:1=1,0=1", "7:0=1,0=2", "7:0=-1", "7:+0=1", "7: 0=1", "7:2147483648=0"} {
		_, err := ParsePosition(bad)
		equal(t, status.Code(err), codes.InvalidArgument)
	}
}
