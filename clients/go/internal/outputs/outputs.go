// Package outputs joins the records of a transaction into appends.
package outputs

import (
	"bytes"
	"hash/crc32"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

const (
	// appendBytes keeps an append well below the default limit of a batch, unless it has only one record.
	appendBytes = 512 << 10
	// overheadBytes counts for each output, so that the limits of bytes also bound the number of empty records.
	overheadBytes = 32
	// ByKey stands for the partition that the key of a record chooses.
	ByKey = -1
)

// Destination is common to the records of an append.
type Destination struct {
	Topic     string
	Partition int32
}

// Output is an encoded record for a topic.
type Output struct {
	Destination
	// Encoded is a RecordSet of this record alone. Joined, they are the content of a batch.
	Encoded []byte
	// TraceHeaders is the number of headers that a trace has added after those of the record.
	TraceHeaders int
}

// Untrace removes the headers that a trace has added, and reports whether there were any.
func (o *Output) Untrace() bool {
	var set keldav1.RecordSet
	if o.TraceHeaders == 0 || proto.Unmarshal(o.Encoded, &set) != nil {
		return false
	}
	record := set.Records[0]
	record.Headers = record.Headers[:len(record.Headers)-o.TraceHeaders]
	encoded, err := proto.Marshal(&set)
	if err == nil {
		o.Encoded, o.TraceHeaders = encoded, 0
	}
	return err == nil
}

// Size returns the bytes that the output counts for.
func (o Output) Size() int { return len(o.Encoded) + overheadBytes }

// Record returns a message that is only fit to be sent: it has its fields as unknown ones, which saves their decoding.
func (o Output) Record() *keldav1.LogRecord {
	fields, _ := protowire.ConsumeBytes(o.Encoded[1:])
	record := &keldav1.LogRecord{}
	record.ProtoReflect().SetUnknown(fields)
	return record
}

// Join returns the appends, and the indexes of the outputs of each. With mayPack, those for a named partition are packed.
func Join(all []Output, mayPack bool) (appends []*keldav1.TransactAppend, indexes [][]int) {
	type open struct{ index, bytes int }
	last := map[Destination]*open{}
	for i, output := range all {
		o := last[output.Destination]
		if o == nil || o.bytes+output.Size() > appendBytes {
			o = &open{index: len(indexes)}
			last[output.Destination], indexes = o, append(indexes, nil)
		}
		indexes[o.index] = append(indexes[o.index], i)
		o.bytes += output.Size()
	}
	for _, own := range indexes {
		appends = append(appends, appendOf(all, own, mayPack))
	}
	return appends, indexes
}

func appendOf(all []Output, indexes []int, mayPack bool) *keldav1.TransactAppend {
	to := all[indexes[0]].Destination
	joined := &keldav1.TransactAppend{Topic: to.Topic}
	if to.Partition != ByKey {
		joined.Partition = &to.Partition
	}
	if to.Partition == ByKey || !mayPack {
		for _, i := range indexes {
			joined.Records = append(joined.Records, all[i].Record())
		}
		return joined
	}
	parts := make([][]byte, len(indexes))
	for place, i := range indexes {
		parts[place] = all[i].Encoded
	}
	content := concat(parts)
	joined.Batch = &keldav1.RecordBatch{
		Compression: keldav1.Compression_COMPRESSION_NONE,
		RecordCount: int32(len(parts)),
		Crc32C:      crc32.Checksum(content, crc32.MakeTable(crc32.Castagnoli)),
		Records:     content,
	}
	return joined
}

// concat copies nothing if the parts follow each other in one array. No part is empty.
func concat(parts [][]byte) []byte {
	whole := parts[0]
	for _, part := range parts[1:] {
		rest := whole[len(whole):cap(whole)]
		if len(rest) < len(part) || &rest[0] != &part[0] {
			return bytes.Join(parts, nil)
		}
		whole = whole[:len(whole)+len(part)]
	}
	return whole
}
