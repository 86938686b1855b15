package main

import (
	"math"
	"regexp"
	"slices"
	"strings"

	wire "google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
)

var (
	// Texts in every format. They are only parsed.
	samples = append(strings.Fields(`a.b+c@example.com example.com. a-1.test 192.0.2.1 192.0.2.0/24 0.0.0.0/0 :: ::1 2001:db8::/32 ::2/127
		1:2:3:4:5:6:7:8 fe80::1%en0 ::ffff:192.0.2.1 example.com:65535 192.0.2.1:0 [::1]:80 [::1%a] https://u:p@example.com:8/a%20b?q=1#f
		a://[::1%25e]/ a://[v1.a] a://%c3%a9 mailto:a@b //h/p ./a:b ?q 0123abcd-ABCD-4000-8000-00000000000f 0123abcdABCD4000800000000000000f
		7zZ3456789ABCDEFGHJKMNPQRS shop.v1.Order .shop._a :path Content-Type`),
		"", strings.Repeat("a", 63), strings.Repeat("abc.", 63)+"a")

	// IPv6 addresses and URIs on which protovalidate-go departs from the RFCs: see docs/use/typed-topics.md.
	departures = regexp.MustCompile(`:[[:xdigit:]]+:[%/]|:\d+(\.\d+){3}%|#(?s:.*)#`)
)

// message encodes as no library would: fields come in any order and several times, and lists both packed and not.
func message(descriptor protoreflect.MessageDescriptor) []byte {
	return encode(descriptor, false)
}

func encode(descriptor protoreflect.MessageDescriptor, isRule bool) []byte {
	var parts [][]byte
	for _, field := range fieldsOf(descriptor) {
		count := pick(0, 1, 1, 1, 2)
		if field.Cardinality() == protoreflect.Repeated {
			count = random.IntN(4)
		}
		for range count {
			parts = append(parts, occurrence(field, isRule))
		}
	}
	random.Shuffle(len(parts), func(i, j int) { parts[i], parts[j] = parts[j], parts[i] })
	return slices.Concat(parts...)
}

// occurrence draws rules and values from the same few numbers and texts, so that they meet at the bounds.
func occurrence(field protoreflect.FieldDescriptor, isRule bool) []byte {
	text := pick("", "a", "b", "ab", "a.b", "é", "aé", "abab", "0123456789abcdef")
	switch field.Kind() {
	case protoreflect.MessageKind:
		return delimited(field.Number(), encode(field.Message(), isRule))
	case protoreflect.StringKind:
		return delimited(field.Number(), []byte(text))
	case protoreflect.BytesKind:
		return delimited(field.Number(), []byte(text+pick("", "", "", "", "\xff")))
	}
	if field.IsList() && chance(2) {
		var packed []byte
		for range random.IntN(3) {
			_, element := number(field, isRule)
			packed = append(packed, element...)
		}
		return delimited(field.Number(), packed)
	}
	wireType, payload := number(field, isRule)
	return append(wire.AppendTag(nil, field.Number(), wireType), payload...)
}

func number(field protoreflect.FieldDescriptor, isRule bool) (wire.Type, []byte) {
	integer := random.Int64N(4)
	float := float64(integer)
	isTime := field.Name() == "seconds" || field.Name() == "nanos"
	if field.Enum() != nil && field.Enum().IsClosed() {
		integer %= 3
	} else if !isTime && chance(5) {
		integer = pick[int64](-1, -2, math.MaxInt32, math.MinInt32, 1<<32, math.MaxInt64, math.MinInt64)
		float = pick(-1, 0.1, math.Copysign(0, -1), math.Inf(1), math.Inf(-1))
	} else if !isRule && chance(10) {
		float = math.NaN()
	}
	switch field.Kind() {
	case protoreflect.FloatKind:
		return wire.Fixed32Type, wire.AppendFixed32(nil, math.Float32bits(float32(float)))
	case protoreflect.DoubleKind:
		return wire.Fixed64Type, wire.AppendFixed64(nil, math.Float64bits(float))
	case protoreflect.Fixed32Kind, protoreflect.Sfixed32Kind:
		return wire.Fixed32Type, wire.AppendFixed32(nil, uint32(integer))
	case protoreflect.Fixed64Kind, protoreflect.Sfixed64Kind:
		return wire.Fixed64Type, wire.AppendFixed64(nil, uint64(integer))
	case protoreflect.Sint32Kind, protoreflect.Sint64Kind:
		return wire.VarintType, wire.AppendVarint(nil, wire.EncodeZigZag(integer))
	}
	return wire.VarintType, wire.AppendVarint(nil, uint64(integer))
}

// formatValue is a sample with up to two edits.
func formatValue(descriptor protoreflect.MessageDescriptor) []byte {
	text := []rune(pick(samples...))
	for range pick(0, 1, 1, 1, 2) {
		start := random.IntN(len(text) + 1)
		inserted := []rune{pick(rune(random.IntN(130)), pick([]rune(":./%@-[]#?0189afg\n")...))}
		text = slices.Replace(text, start, min(start+random.IntN(2), len(text)), inserted[:pick(0, 1, 1)]...)
	}
	if departures.MatchString(string(text)) {
		return formatValue(descriptor)
	}
	return delimited(1, []byte(string(text)))
}

func delimited(number wire.Number, payload []byte) []byte {
	return wire.AppendBytes(wire.AppendTag(nil, number, wire.BytesType), payload)
}

func fieldsOf(message protoreflect.MessageDescriptor) (fields []protoreflect.FieldDescriptor) {
	for index := range message.Fields().Len() {
		fields = append(fields, message.Fields().Get(index))
	}
	return fields
}

func pick[T any](choices ...T) T {
	return choices[random.IntN(len(choices))]
}

func chance(oneIn int) bool {
	return random.IntN(oneIn) == 0
}
