package kelda

import (
	"time"

	"google.golang.org/protobuf/encoding/protowire"
)

// This file encodes and decodes a kelda.v1.RecordSet. The generated code would allocate and copy each record once more.

// Tags of fields, each of one byte.
const (
	tagRecord      = 1<<3 | byte(protowire.BytesType)
	tagKey         = 1<<3 | byte(protowire.BytesType)
	tagValue       = 2<<3 | byte(protowire.BytesType)
	tagHeader      = 3<<3 | byte(protowire.BytesType)
	tagTimestamp   = 4<<3 | byte(protowire.VarintType)
	tagDeliverAt   = 5<<3 | byte(protowire.VarintType)
	tagTTL         = 6<<3 | byte(protowire.VarintType)
	tagHeaderKey   = tagKey
	tagHeaderValue = tagValue
)

// fieldSize returns the size of a field with so many bytes of content.
func fieldSize(content int) int { return 1 + protowire.SizeBytes(content) }

func headerSize(h Header) int {
	size := 0
	if h.Key != "" {
		size += fieldSize(len(h.Key))
	}
	if len(h.Value) > 0 {
		size += fieldSize(len(h.Value))
	}
	return size
}

// recordSize returns the size of r as a LogRecord.
func recordSize(r *Record) int {
	var times [3 * 11]byte
	size := len(appendTimes(times[:0], r))
	if r.Key != nil {
		size += fieldSize(len(r.Key))
	}
	if r.Value != nil {
		size += fieldSize(len(r.Value))
	}
	for _, h := range r.Headers {
		size += fieldSize(headerSize(h))
	}
	return size
}

// appendRecord adds r, whose recordSize is size, to an encoded RecordSet.
func appendRecord(b []byte, r *Record, size int) []byte {
	b = protowire.AppendVarint(append(b, tagRecord), uint64(size))
	if r.Key != nil {
		b = protowire.AppendBytes(append(b, tagKey), r.Key)
	}
	if r.Value != nil {
		b = protowire.AppendBytes(append(b, tagValue), r.Value)
	}
	for _, h := range r.Headers {
		b = protowire.AppendVarint(append(b, tagHeader), uint64(headerSize(h)))
		if h.Key != "" {
			b = protowire.AppendString(append(b, tagHeaderKey), h.Key)
		}
		if len(h.Value) > 0 {
			b = protowire.AppendBytes(append(b, tagHeaderValue), h.Value)
		}
	}
	return appendTimes(b, r)
}

func appendTimes(b []byte, r *Record) []byte {
	if !r.Timestamp.IsZero() {
		b = protowire.AppendVarint(append(b, tagTimestamp), uint64(r.Timestamp.UnixMilli()))
	}
	if !r.DeliverAt.IsZero() {
		b = protowire.AppendVarint(append(b, tagDeliverAt), uint64(r.DeliverAt.UnixMilli()))
	}
	if r.TTL > 0 {
		b = protowire.AppendVarint(append(b, tagTTL), uint64(max(r.TTL.Milliseconds(), 1)))
	}
	return b
}

// fields steps through the fields of an encoded message.
type fields struct {
	rest        []byte
	isMalformed bool
	// Of the present field. The tag is 0 if it has more than one byte, as no known one has.
	tag    byte
	bytes  []byte
	number int64
}

func (f *fields) next() bool {
	if len(f.rest) == 0 || f.isMalformed {
		return false
	}
	number, kind, tagSize := protowire.ConsumeTag(f.rest)
	if f.isMalformed = tagSize < 0; f.isMalformed {
		return false
	}
	f.tag = 0
	if number < 16 {
		f.tag = byte(protowire.EncodeTag(number, kind))
	}
	var size int
	switch content := f.rest[tagSize:]; kind {
	case protowire.BytesType:
		f.bytes, size = protowire.ConsumeBytes(content)
		// An append by the program must not overwrite the next field.
		f.bytes = f.bytes[:len(f.bytes):len(f.bytes)]
	case protowire.VarintType:
		var value uint64
		value, size = protowire.ConsumeVarint(content)
		f.number = int64(value)
	default:
		size = protowire.ConsumeFieldValue(number, kind, content)
	}
	if f.isMalformed = size < 0; f.isMalformed {
		return false
	}
	f.rest = f.rest[tagSize+size:]
	return true
}

// decodeRecord fills r with slices of an encoded LogRecord, and reports whether that is well-formed.
func decodeRecord(encoded []byte, r *Record) bool {
	f := fields{rest: encoded}
	for f.next() {
		switch f.tag {
		case tagKey:
			r.Key = f.bytes
		case tagValue:
			r.Value = f.bytes
		case tagHeader:
			header, ok := decodeHeader(f.bytes)
			if !ok {
				return false
			}
			r.Headers = append(r.Headers, header)
		case tagTimestamp:
			r.Timestamp = time.UnixMilli(f.number)
		case tagDeliverAt:
			r.DeliverAt = time.UnixMilli(f.number)
		case tagTTL:
			r.TTL = milliseconds(f.number)
		}
	}
	return !f.isMalformed
}

func decodeHeader(encoded []byte) (header Header, ok bool) {
	f := fields{rest: encoded}
	for f.next() {
		switch f.tag {
		case tagHeaderKey:
			header.Key = string(f.bytes)
		case tagHeaderValue:
			header.Value = f.bytes
		}
	}
	return header, !f.isMalformed
}
