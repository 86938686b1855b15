package main

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"reflect"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const correlationID = 7

type message interface {
	AppendTo([]byte) []byte
	ReadFrom([]byte) error
}

func (o *oracle) compareMessages() {
	_, table, err := o.ask("apis", nil)
	check(err)
	for row := range strings.SplitSeq(table, ",") {
		var name string
		var key, first, last int16
		must(fmt.Sscanf(row, "%s %d %d..=%d", &name, &key, &first, &last))
		if !strings.EqualFold(name, kmsg.NameForKey(key)) {
			check(fmt.Errorf("key %d is %s, not %s", key, kmsg.NameForKey(key), name))
		}
		for from := first; from <= last; from++ {
			for to := first; to <= last; to++ {
				o.report(name+"Request", from, to, o.compare("request", kmsg.RequestForKey(key), from, to))
				command := fmt.Sprintf("response %d %d", key, from)
				o.report(name+"Response", from, to, o.compare(command, kmsg.ResponseForKey(key), from, to))
			}
		}
	}
	for from := range int16(4) {
		for to := range int16(4) {
			o.report("Subscription", from, to, o.compare("subscription", &kmsg.ConsumerMemberMetadata{}, from, to))
			o.report("Assignment", from, to, o.compare("assignment", &kmsg.ConsumerMemberAssignment{}, from, to))
		}
	}
}

func (o *oracle) compare(command string, m message, from, to int16) error {
	value := reflect.ValueOf(m).Elem()
	version := value.FieldByName("Version")
	o.fill(value)
	version.SetInt(int64(from))
	input, prefix := encode(m)
	output, text, err := o.ask(fmt.Sprintf("%s %d", command, to), input[prefix:])
	if err != nil {
		return err
	}
	// Decoding leaves defaults in the fields that this version lacks.
	body := m.AppendTo(nil)
	value.SetZero()
	version.SetInt(int64(from))
	check(m.ReadFrom(body))
	if request, ok := m.(*kmsg.MetadataRequest); ok && from < 4 {
		// This is Kafka's default, which franz-go lacks.
		request.AllowAutoTopicCreation = true
	}
	if err := tokenize(text).match(value); err != nil {
		return err
	}
	version.SetInt(int64(to))
	if expected, _ := encode(m); !bytes.Equal(output, expected) {
		return fmt.Errorf("wrote %x, expected %x", output, expected)
	}
	return nil
}

// encode returns a message with its header, and the length of the size in front of it.
func encode(m message) ([]byte, int) {
	switch m := m.(type) {
	case kmsg.Request:
		return kmsg.NewRequestFormatter(kmsg.FormatterClientID("oracle")).AppendRequest(nil, m, correlationID), 4
	case kmsg.Response:
		frame := binary.BigEndian.AppendUint32(make([]byte, 4), correlationID)
		if m.IsFlexible() && m.Key() != kmsg.ApiVersions.Int16() {
			frame = append(frame, 0)
		}
		frame = m.AppendTo(frame)
		binary.BigEndian.PutUint32(frame, uint32(len(frame)-4))
		return frame, 4
	}
	return m.AppendTo(nil), 0
}

func (o *oracle) compareErrorCodes() {
	for code := int16(-1); code < 200; code++ {
		_, name, err := o.ask(fmt.Sprintf("code %d", code), nil)
		expected := "NONE"
		if code != 0 {
			// franz-go keeps the former name of one code.
			expected = strings.Replace(kerr.TypedErrorForCode(code).Message, "FOR_PARTITION", "OR_FOLLOWER", 1)
		}
		if name != expected && name != fmt.Sprint(code) {
			err = fmt.Errorf("expected %s", expected)
		}
		o.report("error codes", code, name, err)
	}
}
