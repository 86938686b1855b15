package kelda

import (
	"context"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestOversizeOutputsFailTheirRecordAndAnOldBrokerEndsTheMember(t *testing.T) {
	client, streams := subscriptions(t)
	sizes, result := []int{17 << 20, 1}, make(chan error, 1)
	handler := func(_ context.Context, record ConsumedRecord) ([]Output, error) {
		return []Output{{Topic: "out", Record: Record{Value: make([]byte, sizes[record.Offset])}}}, nil
	}
	go func() { result <- client.NewMember("g", []string{"t"}, ModeQueue).Transform(t.Context(), handler) }()
	s := await(t, streams).welcome()
	equal(t, s.deliver(0).next(), "NACK batch=false")
	equal(t, s.deliver(1).next(), "RELEASE")
	equal(t, s.next(), "left")
	equal(t, status.Code(await(t, result)), codes.Unimplemented)
}
