package kelda

import (
	"fmt"
	"math"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// sparseAt returns a batch whose records have the append times 15, 25 and so on.
func sparseAt(base int64, holes ...uint64) *keldav1.ConsumeResponse {
	message := batchAt(base, len(holes))
	stored := message.GetRecords().Batches[0]
	for _, hole := range holes {
		stored.Holes, stored.AppendTimeDeltasMs = append(stored.Holes, hole), append(stored.AppendTimeDeltasMs, 10)
		message.GetRecords().NextOffset += int64(hole)
	}
	return message
}

func startedWithHorizon(next, end, horizon int64) *keldav1.ConsumeResponse {
	message := started(next, end, 60_000)
	message.GetStarted().Positions[0].TombstoneHorizon = horizon
	return message
}

func readerOf(t *testing.T, messages []*keldav1.ConsumeResponse, options ...ReaderOption) *Reader {
	client := consuming(func(*keldav1.ConsumeRequest) []*keldav1.ConsumeResponse {
		return append(messages, &keldav1.ConsumeResponse{Event: &keldav1.ConsumeResponse_End{}})
	}).client(t)
	return must(client.NewReader(t.Context(), "t", options...))
}

func TestAReaderNumbersAndTimesSparseBatchesBetweenAnyStartAndEnd(t *testing.T) {
	for bounds, want := range map[[2]int64]string{
		{0, 13}: "2@15 3@25 7@35 12@15 7:0=13",
		{3, 8}:  "3@25 7@35 7:0=8",
		{1, 6}:  "2@15 3@25 7:0=6",
		{5, 10}: "7@35 7:0=10",
		{4, 6}:  "7:0=6",
	} {
		for _, options := range [][]ReaderOption{nil, {WithBufferReuse()}} {
			messages := []*keldav1.ConsumeResponse{started(bounds[0], bounds[1], 60_000), sparseAt(0, 2, 0, 3), sparseAt(8, 4)}
			r, seen := readerOf(t, messages, options...), ""
			for record, err := range r.Records(t.Context()) {
				seen += fmt.Sprintf("%d@%d ", must(record, err).Offset, record.Timestamp.UnixMilli())
			}
			equal(t, seen+r.Position().String(), want)
		}
	}
}

func TestAReaderRefusesAMalformedSparseBatch(t *testing.T) {
	for _, damage := range []func(*keldav1.StoredBatch){
		func(b *keldav1.StoredBatch) { b.Holes = nil },
		func(b *keldav1.StoredBatch) { b.AppendTimeDeltasMs = nil },
		func(b *keldav1.StoredBatch) { b.Holes, b.AppendTimeDeltasMs = b.Holes[:1], b.AppendTimeDeltasMs[:1] },
		func(b *keldav1.StoredBatch) { b.Holes[1] = math.MaxUint64 },
		func(b *keldav1.StoredBatch) { b.Holes = []uint64{1 << 62, 1 << 62} },
	} {
		message := sparseAt(0, 1, 1)
		damage(message.GetRecords().Batches[0])
		r := readerOf(t, []*keldav1.ConsumeResponse{started(0, 4, 60_000), message})
		equal(t, status.Code(errorOf(r.Next(t.Context()))), codes.DataLoss)
	}
}

func TestAReaderKeepsItsHorizonOverAReconnectUntilItHasPassedIt(t *testing.T) {
	client := (&broker{consume: func(request *keldav1.ConsumeRequest, s keldav1.ConsumeService_ConsumeServer) error {
		equal(t, request.SparseBatches && request.CheckDeletions, true)
		if start := request.Partitions[0]; start.TombstoneHorizon == nil {
			_, _ = s.Send(startedWithHorizon(0, 9, 5)), s.Send(sparseAt(0, 1))
		} else {
			equal(t, fmt.Sprint(start.Start.GetOffset(), *start.TombstoneHorizon), "2 5")
			_, _ = s.Send(startedWithHorizon(2, 9, 5)), s.Send(sparseAt(2, 6))
		}
		return errCut
	}}).client(t)
	r := must(client.NewReader(t.Context(), "t", WithPartitions(0)))
	must(r.Next(t.Context()))
	equal(t, r.Position().String(), "7:0=2~5")
	for _, r := range []*Reader{r, must(client.NewReader(t.Context(), "t", WithPosition(r.Position())))} {
		equal(t, must(r.Next(t.Context())).Offset, 8)
		equal(t, r.Position().Horizons == nil, true)
	}
}

func TestMissedDeletionsAreAGapAndAHoleIsNone(t *testing.T) {
	var gaps []Gap
	r := readerOf(t, []*keldav1.ConsumeResponse{
		startedWithHorizon(2, 20, 9),
		{Event: &keldav1.ConsumeResponse_Gap{Gap: &keldav1.ConsumeGap{FromOffset: 2, ToOffset: 2, TombstoneHorizon: proto.Int64(9)}}},
		{Event: &keldav1.ConsumeResponse_Gap{Gap: &keldav1.ConsumeGap{FromOffset: 2, ToOffset: 4, Compacted: true}}},
		batchAt(4, 1),
	}, WithPosition(must(ParsePosition("7:0=2"))), WithSkipGaps(func(gap Gap) { gaps = append(gaps, gap) }))
	equal(t, r.Position().String(), "7:0=2")
	equal(t, must(r.Next(t.Context())).Offset, 4)
	equal(t, fmt.Sprint(gaps), fmt.Sprint([]Gap{{Topic: "t", FromOffset: 2, ToOffset: 2, DeletionsMissed: true}}))
	equal(t, r.Position().String(), "7:0=5~9")
}

func TestAPositionHasAHorizonOnlyAboveItsOffset(t *testing.T) {
	equal(t, must(ParsePosition("7:0=120~500,1=88")).String(), "7:0=120~500,1=88")
	for _, text := range []string{"7:0=1~", "7:0=~2", "7:0=1~1", "7:0=1~2~3", "7:0=1~+2", "7:0=1~9223372036854775808"} {
		equal(t, status.Code(errorOf(ParsePosition(text))), codes.InvalidArgument)
	}
}
