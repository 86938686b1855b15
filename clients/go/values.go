package kelda

import (
	"encoding/json"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"
)

// TextRecord returns a record whose value is text. Empty text is no tombstone.
func TextRecord(text string) Record { return Record{Value: []byte(text)} }

// JSONRecord returns a record whose value is the JSON of value, or fails with the code InvalidArgument.
func JSONRecord(value any) (Record, error) {
	encoded, err := json.Marshal(value)
	return Record{Value: encoded}, valueError("encode the value as JSON", err)
}

// ProtoRecord returns a record whose value is the encoded message, or fails with the code InvalidArgument. An empty message is
// no tombstone.
func ProtoRecord(message proto.Message) (Record, error) {
	if err := checkMessage(message); err != nil {
		return Record{}, err
	}
	encoded, err := proto.MarshalOptions{}.MarshalAppend([]byte{}, message)
	return Record{Value: encoded}, valueError("encode the message", err)
}

// Text returns the value. It fails with the code InvalidArgument for a tombstone, and for a value that is not UTF-8.
func (r Record) Text() (string, error) {
	if r.Value == nil {
		return "", tombstoneError()
	}
	if !utf8.Valid(r.Value) {
		return "", invalid("the value is not UTF-8")
	}
	return string(r.Value), nil
}

// DecodeJSON decodes the value into the pointer target. It fails with the code InvalidArgument, also for a tombstone.
func (r Record) DecodeJSON(target any) error {
	if r.Value == nil {
		return tombstoneError()
	}
	return valueError("decode the value as JSON", json.Unmarshal(r.Value, target))
}

// DecodeProto decodes the value into target. It fails with the code InvalidArgument, also for a tombstone.
func (r Record) DecodeProto(target proto.Message) error {
	if r.Value == nil {
		return tombstoneError()
	}
	if err := checkMessage(target); err != nil {
		return err
	}
	return valueError("decode the value as a message", proto.Unmarshal(r.Value, target))
}

func checkMessage(message proto.Message) error {
	if message == nil || !message.ProtoReflect().IsValid() {
		return invalid("the message is nil")
	}
	return nil
}

func tombstoneError() error { return invalid("the record is a tombstone: it has no value") }

func valueError(action string, err error) error {
	if err == nil {
		return nil
	}
	return invalid("cannot %s: %v", action, err).because(err)
}
