package kelda

import (
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

func TestValuesComeBackAndAnEmptyOneIsNoTombstone(t *testing.T) {
	for _, text := range []string{"", "Grüße"} {
		sent := []Record{TextRecord(text), must(JSONRecord(text)), must(ProtoRecord(&keldav1.Header{Key: text}))}
		records := must(Unpack(must(Pack(sent, CompressionNone))))
		decoded, header := "stale", &keldav1.Header{Key: "stale"}
		is(t, records[1].DecodeJSON(&decoded), nil)
		is(t, records[2].DecodeProto(header), nil)
		equal(t, [3]string{must(records[0].Text()), decoded, header.Key}, [3]string{text, text, text})
	}
}

func TestAValueOfTheWrongShapeIsRefused(t *testing.T) {
	var none *keldav1.Header
	tombstone, garbage := Record{}, TextRecord("\xff")
	for i, err := range []error{
		errorOf(JSONRecord(func() {})), errorOf(ProtoRecord(nil)), errorOf(ProtoRecord(none)), errorOf(ProtoRecord(&keldav1.Header{Key: "\xff"})),
		errorOf(tombstone.Text()), tombstone.DecodeJSON(new(int)), tombstone.DecodeProto(&keldav1.Header{}),
		errorOf(garbage.Text()), garbage.DecodeJSON(new(int)), garbage.DecodeProto(&keldav1.Header{}), TextRecord("").DecodeProto(none),
	} {
		if status.Code(err) != codes.InvalidArgument {
			t.Errorf("call %d: got %v", i, err)
		}
	}
}
