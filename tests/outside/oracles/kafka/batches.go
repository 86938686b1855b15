package main

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/snappy/xerial"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	logAppendTime = 8 << iota
	transactional
	control
)

var (
	zstdEncoder = must(zstd.NewWriter(nil))
	zstdDecoder = must(zstd.NewReader(nil))
)

type encoder struct {
	name     string
	codec    int16
	compress func([]byte) []byte
}

var encoders = []encoder{
	{"none", 0, bytes.Clone},
	{"gzip", 1, streamed(gzip.NewWriter)},
	{"raw snappy", 2, func(b []byte) []byte { return snappy.Encode(nil, b) }},
	{"framed snappy", 2, func(b []byte) []byte { return xerial.Encode(nil, b) }},
	{"lz4", 3, streamed(lz4.NewWriter)},
	{"zstd", 4, func(b []byte) []byte { return zstdEncoder.EncodeAll(b, nil) }},
	{"streamed zstd", 4, streamed(func(w io.Writer) *zstd.Encoder { zstdEncoder.Reset(w); return zstdEncoder })},
}

// By the id of their codec.
var decoders = []func([]byte) ([]byte, error){
	func(b []byte) ([]byte, error) { return b, nil },
	func(b []byte) ([]byte, error) { return io.ReadAll(must(gzip.NewReader(bytes.NewReader(b)))) },
	xerial.Decode,
	func(b []byte) ([]byte, error) { return io.ReadAll(lz4.NewReader(bytes.NewReader(b))) },
	func(b []byte) ([]byte, error) { return zstdDecoder.DecodeAll(b, nil) },
}

func streamed[W io.WriteCloser](open func(io.Writer) W) func([]byte) []byte {
	return func(content []byte) []byte {
		var output bytes.Buffer
		writer := open(&output)
		must(writer.Write(content))
		check(writer.Close())
		return output.Bytes()
	}
}

func (o *oracle) compareBatches() {
	for _, from := range encoders {
		for to := range int16(len(decoders)) {
			o.report("batches", from.name, to, o.compareBatch(from, to))
		}
	}
}

func (o *oracle) compareBatch(from encoder, to int16) error {
	batch, records := o.randomBatch()
	batch.Attributes |= from.codec
	output, text, err := o.ask(fmt.Sprintf("batch %d", to), seal(batch, from.compress(encodeRecords(records))))
	if err != nil {
		return err
	}
	if batch.Attributes&logAppendTime != 0 {
		batch.FirstTimestamp = batch.MaxTimestamp
		for i := range records {
			records[i].TimestampDelta64 = 0
		}
	}
	if expected := describe(batch, records); text != expected {
		return fmt.Errorf("read %s, expected %s", text, expected)
	}

	// Kelda writes no flags and no leader epoch, and an empty batch has no codec and no time.
	batch.Attributes, batch.PartitionLeaderEpoch = to, -1
	if len(records) == 0 {
		batch.Attributes, batch.FirstTimestamp, batch.MaxTimestamp = 0, -1, -1
	}
	var written kmsg.RecordBatch
	if err := written.ReadFrom(output); err != nil {
		return err
	}
	if expected := seal(batch, written.Records); !bytes.Equal(output, expected) {
		return fmt.Errorf("wrote the header %.61x, expected %.61x", output, expected)
	}
	content, err := decoders[batch.Attributes](written.Records)
	if expected := encodeRecords(records); err == nil && !bytes.Equal(content, expected) {
		return fmt.Errorf("wrote the records %x, expected %x", content, expected)
	}
	return err
}

func (o *oracle) randomBatch() (kmsg.RecordBatch, []kmsg.Record) {
	records := make([]kmsg.Record, o.length(20))
	time := o.Int63n(1 << 42)
	batch := kmsg.RecordBatch{
		FirstOffset: o.Int63n(1 << 62), PartitionLeaderEpoch: o.Int31(), Magic: 2,
		Attributes:     int16(o.Int()) & (logAppendTime | transactional | control),
		FirstTimestamp: time, MaxTimestamp: time, NumRecords: int32(len(records)),
		ProducerID: o.Int63(), ProducerEpoch: int16(o.Int()), FirstSequence: o.Int31(),
	}
	for i := range records {
		batch.LastOffsetDelta += 1 + o.Int31n(100)
		record := kmsg.Record{OffsetDelta: batch.LastOffsetDelta, Key: o.letters(), Value: o.letters()}
		if i > 0 {
			record.TimestampDelta64 = o.Int63n(1<<42) - time
			batch.MaxTimestamp = max(batch.MaxTimestamp, time+record.TimestampDelta64)
		} else if o.round == 0 {
			// Several blocks in every codec, of which the first cannot be compressed.
			record.Value = make([]byte, 200_000)
			must(o.Read(record.Value[:70_000]))
		}
		for range o.length(4) {
			record.Headers = append(record.Headers, kmsg.Header{Key: "ab"[:o.length(2)], Value: o.letters()})
		}
		records[i] = record
	}
	batch.LastOffsetDelta += o.Int31n(3)
	return batch, records
}

func encodeRecords(records []kmsg.Record) (content []byte) {
	for _, record := range records {
		// The length is still 0, which takes one byte.
		record.Length = int32(len(record.AppendTo(nil)) - 1)
		content = record.AppendTo(content)
	}
	return content
}

// seal encodes a batch with its length and checksum.
func seal(batch kmsg.RecordBatch, payload []byte) []byte {
	batch.Records = payload
	encoded := batch.AppendTo(nil)
	batch.Length = int32(len(encoded[12:]))
	batch.CRC = int32(crc32.Checksum(encoded[21:], crc32.MakeTable(crc32.Castagnoli)))
	return batch.AppendTo(nil)
}

// describe returns the text that the driver must print.
func describe(b kmsg.RecordBatch, records []kmsg.Record) string {
	size := func(field []byte) int {
		if field == nil {
			return -1
		}
		return len(field)
	}
	text := fmt.Sprintf("%d %t %t Producer { id: %d, epoch: %d, base_sequence: %d }", b.PartitionLeaderEpoch,
		b.Attributes&transactional != 0, b.Attributes&control != 0, b.ProducerID, b.ProducerEpoch, b.FirstSequence)
	for _, r := range records {
		text += fmt.Sprintf(", %d %d %d %d",
			b.FirstOffset+int64(r.OffsetDelta), b.FirstTimestamp+r.TimestampDelta64, size(r.Key), size(r.Value))
	}
	return text
}
