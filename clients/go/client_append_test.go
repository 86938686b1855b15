package kelda

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/otel/propagation"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// storing returns a client whose appends fail with these errors, and then store one record. It also returns their requests.
func storing(t *testing.T, trailer metadata.MD, errs ...error) (*Client, chan *keldav1.ProduceRequest) {
	requests := make(chan *keldav1.ProduceRequest, 10)
	return (&broker{append: func(ctx context.Context, request *keldav1.ProduceRequest) (*keldav1.ProduceResponse, error) {
		if requests <- request; len(requests) <= len(errs) {
			_ = grpc.SetTrailer(ctx, trailer)
			return nil, errs[len(requests)-1]
		}
		return stored(0, 1, 1, 5).GetOk(), nil
	}}).client(t), requests
}

func TestAnAppendSendsItsOptionsAndAlsoTheOffsetZero(t *testing.T) {
	client, requests := storing(t, nil)
	records := []Record{{Delay: time.Hour}}
	appended := must(client.Append(t.Context(), "t", records, WithPartition(1), WithExpectedOffset(0), WithIdempotencyKey("k")))
	equal(t, fmt.Sprint(appended), "{[{1 5}] false}")
	request := <-requests
	equal(t, fmt.Sprintf("%d %d %s", *request.Partition, *request.ExpectedOffset, request.IdempotencyKey), "1 0 k")
	equal(t, request.GetRecordSet().Records[0].GetDeliverAtMs() > time.Now().UnixMilli(), true)
	equal(t, records[0].Delay, time.Hour)
}

func TestAnAppendWithoutAKeyIsRepeatedOnlyIfItHadNoEffect(t *testing.T) {
	one, overloaded := make([]Record, 1), refusal(codes.ResourceExhausted, ErrOverloaded, 0).Err()
	client, _ := storing(t, nil, errCut, overloaded)
	must(client.Append(t.Context(), "t", one, WithIdempotencyKey("k")))
	client, requests := storing(t, nil, overloaded, errCut)
	equal(t, status.Code(errorOf(client.Append(t.Context(), "t", one))), codes.Unavailable)
	equal(t, len(requests), 2)
	client, _ = storing(t, metadata.Pairs("grpc-retry-pushback-ms", "-1"), overloaded)
	is(t, errorOf(client.Append(t.Context(), "t", one)), ErrOverloaded)
}

func TestAnAppendDropsTheTraceThatMakesARecordTooLarge(t *testing.T) {
	client, requests := storing(t, nil, refusal(codes.InvalidArgument, ErrRecordTooLarge, 0).Err())
	traced := propagation.TraceContext{}.Extract(t.Context(), propagation.MapCarrier{"traceparent": traceparent})
	must(client.Append(traced, "t", make([]Record, 1)))
	for _, headers := range []int{1, 0} {
		equal(t, len((<-requests).GetRecordSet().Records[0].Headers), headers)
	}
}

func TestReceiptsFollowTheOrderOfTheRecords(t *testing.T) {
	shares := []*keldav1.PartitionAck{
		{Partition: 0, BaseOffset: proto.Int64(4), RecordCount: 1, RecordIndexes: []int32{1}, Duplicate: true},
		{Partition: 2, BaseOffset: proto.Int64(8), RecordCount: 2, RecordIndexes: []int32{0, 2}},
	}
	equal(t, fmt.Sprint(must(appendedOf(shares, 3))), "{[{2 8} {0 4} {2 9}] false}")
	for _, records := range []int{2, 4} {
		equal(t, status.Code(errorOf(appendedOf(shares, records))), codes.Internal)
	}
}

func TestAWrongAppendIsNotSent(t *testing.T) {
	client, requests := storing(t, nil)
	for _, options := range [][]AppendOption{
		{nil}, {WithIdempotencyKey("")}, {WithIdempotencyKey(strings.Repeat("k", 256))}, {WithPartition(-1)},
		{WithExpectedOffset(0)}, {WithPartition(0), WithExpectedOffset(-1)},
	} {
		equal(t, status.Code(errorOf(client.Append(t.Context(), "t", make([]Record, 1), options...))), codes.InvalidArgument)
	}
	for _, records := range [][]Record{nil, {{Delay: -1}}, {{TTL: -1}}} {
		equal(t, status.Code(errorOf(client.Append(t.Context(), "t", records))), codes.InvalidArgument)
	}
	equal(t, len(requests), 0)
}
