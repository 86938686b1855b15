package kelda

import (
	"context"
	"fmt"
	"io"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

func started(next, end int64, heartbeatMs int32) *keldav1.ConsumeResponse {
	return &keldav1.ConsumeResponse{Event: &keldav1.ConsumeResponse_Started{Started: &keldav1.ConsumeStarted{
		TopicId: 7, HeartbeatIntervalMs: heartbeatMs, Positions: []*keldav1.PartitionPosition{{NextOffset: next, EndOffset: end}},
	}}}
}

func batchAt(base int64, count int) *keldav1.ConsumeResponse {
	stored := &keldav1.StoredBatch{BaseOffset: base, AppendTimeMs: 5, Batch: must(Pack(make([]Record, count), CompressionLZ4))}
	records := &keldav1.ConsumeRecords{Batches: []*keldav1.StoredBatch{stored}, NextOffset: base + int64(count)}
	return &keldav1.ConsumeResponse{Event: &keldav1.ConsumeResponse_Records{Records: records}}
}

// consuming returns a broker that sends some messages and falls silent.
func consuming(script func(*keldav1.ConsumeRequest) []*keldav1.ConsumeResponse) *broker {
	return &broker{consume: func(request *keldav1.ConsumeRequest, s keldav1.ConsumeService_ConsumeServer) error {
		for _, message := range script(request) {
			_ = s.Send(message)
		}
		return hang(s.Context())
	}}
}

func TestAReaderResumesAfterSilenceAndKeepsItsStartAndItsEnd(t *testing.T) {
	client := consuming(func(request *keldav1.ConsumeRequest) []*keldav1.ConsumeResponse {
		if request.TopicId == nil {
			return []*keldav1.ConsumeResponse{started(1, 5, 20), batchAt(0, 3)}
		}
		equal(t, request.GetTopicId() == 7 && request.Start == nil, true)
		return []*keldav1.ConsumeResponse{started(request.Partitions[0].Start.GetOffset(), 9, 20), batchAt(0, 3), batchAt(3, 6)}
	}).client(t)
	r := must(client.NewReader(t.Context(), "t", WithStart(AtOffset(1))))
	seen := r.Position().String()
	for record, err := range r.Records(t.Context()) {
		equal(t, must(record, err).Timestamp.UnixMilli(), 5)
		seen += fmt.Sprintf(" %d %s", record.Offset, r.Position())
	}
	equal(t, seen, "7:0=1 1 7:0=2 2 7:0=3 3 7:0=4 4 7:0=5")
	_, err := r.Next(t.Context())
	is(t, err, io.EOF)
}

func TestAFollowingReaderTellsOfGapsAndOutlivesAContext(t *testing.T) {
	client := consuming(func(request *keldav1.ConsumeRequest) []*keldav1.ConsumeResponse {
		equal(t, request.AllPartitions && request.GetTopicId() == 7 && request.Partitions[0].Start.GetOffset() == 2, true)
		gap := &keldav1.ConsumeResponse{Event: &keldav1.ConsumeResponse_Gap{Gap: &keldav1.ConsumeGap{FromOffset: 2, ToOffset: 11}}}
		return []*keldav1.ConsumeResponse{started(2, 2, 60_000), gap, batchAt(10, 2)}
	}).client(t)
	var gap Gap
	position := WithPosition(must(ParsePosition("7:0=2")))
	r := must(client.NewReader(t.Context(), "t", position, WithFollow(), WithSkipGaps(func(g Gap) { gap = g })))
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := r.Next(ended)
	is(t, err, context.Canceled)
	equal(t, must(r.Next(t.Context())).Offset, 11)
	equal(t, gap, Gap{Topic: "t", FromOffset: 2, ToOffset: 11})
	go r.Close()
	_, err = r.Next(t.Context())
	is(t, err, ErrClosed)
}

func TestAReaderGoesOnIfAStreamEndsBeforeTheEndOfTheFirst(t *testing.T) {
	client := consuming(func(request *keldav1.ConsumeRequest) []*keldav1.ConsumeResponse {
		if request.TopicId == nil {
			return []*keldav1.ConsumeResponse{started(0, 1, 60_000), {Event: &keldav1.ConsumeResponse_End{}}}
		}
		return []*keldav1.ConsumeResponse{started(0, 1, 60_000), batchAt(0, 1)}
	}).client(t)
	_, err := must(client.NewReader(t.Context(), "t")).Next(t.Context())
	is(t, err, nil)
}

func TestAReaderFailsIfRecordsAreMissingOrCannotBeDecoded(t *testing.T) {
	garbled, huge := &keldav1.ConsumeResponse{}, batchAt(0, 1)
	garbled.ProtoReflect().SetUnknown([]byte{0xff})
	huge.GetRecords().Batches[0].Batch.Records = make([]byte, messageBytesMax)
	for _, message := range []*keldav1.ConsumeResponse{batchAt(1, 1), garbled, huge} {
		client := consuming(func(request *keldav1.ConsumeRequest) []*keldav1.ConsumeResponse {
			if request.TopicId != nil {
				message = batchAt(0, 2)
			}
			return []*keldav1.ConsumeResponse{started(0, 2, 60_000), message}
		}).client(t)
		_, err := must(client.NewReader(t.Context(), "t")).Next(t.Context())
		equal(t, status.Code(err), codes.Internal)
	}
}

func TestOnlyAFollowingReaderResumesWithPartitionsThatWereAdded(t *testing.T) {
	for _, follow := range []bool{false, true} {
		config := readerConfig{start: Latest(), follow: follow}
		p := progress{first: config.request("t"), cursors: map[int32]*cursor{0: {next: 1, stop: 2}}}
		equal(t, p.request().AllPartitions, follow)
		equal(t, p.request().Start, nil)
	}
}

func TestWithATimeoutEachReadOfARefusedFollowerTriesAgainAtItsPosition(t *testing.T) {
	var streams atomic.Int32
	client := (&broker{consume: func(request *keldav1.ConsumeRequest, s keldav1.ConsumeService_ConsumeServer) error {
		switch streams.Add(1) {
		case 1:
			_ = s.Send(started(0, 1, 60_000))
			_ = s.Send(batchAt(0, 1))
			return refusal(codes.PermissionDenied, ErrPermissionDenied, 0).Err()
		case 2:
			return refusal(codes.Unauthenticated, ErrCredentialsRevoked, 0).Err()
		}
		_ = s.Send(started(request.Partitions[0].Start.GetOffset(), 2, 60_000))
		_ = s.Send(batchAt(0, 2))
		return refusal(codes.FailedPrecondition, ErrTopicReplaced, 0).Err()
	}}).client(t, WithTimeout(patience))
	r := must(client.NewReader(t.Context(), "t", WithFollow()))
	equal(t, must(r.Next(t.Context())).Offset, 0)
	is(t, errorOf(r.Next(t.Context())), ErrPermissionDenied)
	is(t, errorOf(r.Next(t.Context())), ErrCredentialsRevoked)
	equal(t, must(r.Next(t.Context())).Offset, 1)
	for range 2 {
		is(t, errorOf(r.Next(t.Context())), ErrTopicReplaced)
	}
	equal(t, streams.Load(), 3)
}

func TestTheTimeoutRunsThroughAnOutageOfTheTier(t *testing.T) {
	client := (&broker{consume: func(_ *keldav1.ConsumeRequest, s keldav1.ConsumeService_ConsumeServer) error {
		_ = s.Send(started(0, 1, 60_000))
		return refusal(codes.Unavailable, ErrTierUnavailable, 0).Err()
	}}).client(t, WithTimeout(2*backoffMax))
	is(t, errorOf(must(client.NewReader(t.Context(), "t")).Next(t.Context())), ErrTierUnavailable)
}

func TestSkippedDamageIsLoggedAndMovesThePosition(t *testing.T) {
	log := captureLog(t)
	client := consuming(func(request *keldav1.ConsumeRequest) []*keldav1.ConsumeResponse {
		equal(t, request.SkipDamaged && request.OnOutOfRange == 0, true)
		gap := &keldav1.ConsumeResponse{Event: &keldav1.ConsumeResponse_Gap{Gap: &keldav1.ConsumeGap{ToOffset: 3, Damaged: true}}}
		return []*keldav1.ConsumeResponse{started(0, 4, 60_000), gap, batchAt(3, 1)}
	}).client(t)
	equal(t, must(must(client.NewReader(t.Context(), "t", WithSkipDamaged())).Next(t.Context())).Offset, 3)
	equal(t, log.count("damaged records were skipped"), 1)
}
