package kelda

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kelda-io/kelda/clients/go/internal/session"
	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// delivering returns a broker that sends records with the offsets 0 to count-1 on a member's first stream. It cuts that
// stream at the first settle, confirms all on the next, and tells of that in seen.
func delivering(count int64, seen chan<- string) *broker {
	return &broker{subscribe: func(s keldav1.ConsumeService_SubscribeServer) error {
		resumed := must(s.Recv()).GetHello().ResumeToken == "token"
		welcome := &keldav1.SubscribeWelcome{ResumeToken: "token", Resumed: resumed, HeartbeatIntervalMs: 60_000, SilenceMsMax: 600_000}
		_ = s.Send(&keldav1.SubscribeResponse{Event: &keldav1.SubscribeResponse_Welcome{Welcome: welcome}})
		assign := &keldav1.SubscribeAssign{Partitions: []*keldav1.AssignedPartition{{Topic: "t"}}}
		records := &keldav1.GroupRecords{Topic: "t", LeaseId: 1, LeaseLeftMs: 600_000}
		for offset := range count {
			record := &keldav1.LogRecord{Headers: []*keldav1.Header{{Key: "traceparent", Value: []byte(traceparent)}}}
			records.Records = append(records.Records, &keldav1.ConsumedRecord{Offset: offset, Record: record})
		}
		if !resumed {
			_ = s.Send(&keldav1.SubscribeResponse{Event: &keldav1.SubscribeResponse_Assign{Assign: assign}})
			_ = s.Send(&keldav1.SubscribeResponse{Event: &keldav1.SubscribeResponse_Records{Records: records}})
		}
		for {
			request, err := s.Recv()
			if err == io.EOF {
				seen <- "left"
				return nil
			} else if err != nil {
				return err
			}
			if settle := request.GetSettle(); settle != nil && !resumed {
				return status.Error(codes.Unavailable, "cut")
			} else if settle != nil {
				for _, it := range settle.Settlements {
					detail, _, _ := strings.Cut(it.Detail, "\n")
					seen <- fmt.Sprint(it.Ranges[0].StartOffset, " ", it.Action, " ", detail)
				}
				confirm := &keldav1.SubscribeConfirm{CorrelationId: settle.CorrelationId}
				_ = s.Send(&keldav1.SubscribeResponse{Event: &keldav1.SubscribeResponse_Confirm{Confirm: confirm}})
			}
		}
	}}
}

func TestAWorkerSettlesByTheResultOfItsHandlerAcrossStreamsAndLeaves(t *testing.T) {
	seen := make(chan string, 10)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	member := delivering(4, seen).client(t).NewMember("g", []string{"t"}, ModeQueue, WithPrefetch(3))
	is(t, member.Run(ctx, func(ctx context.Context, record ConsumedRecord) error {
		equal(t, trace.SpanContextFromContext(ctx).TraceID().String(), traceparent[3:35])
		switch record.Offset {
		case 0:
			return errors.New("later")
		case 1:
			return fmt.Errorf("wrapped: %w", Reject(errors.New("never")))
		case 2:
			panic("oh")
		}
		stop()
		return ctx.Err()
	}), nil)
	for _, want := range []string{
		"0 SETTLE_ACTION_NACK later", "1 SETTLE_ACTION_REJECT wrapped: never", "2 SETTLE_ACTION_NACK the handler panicked: oh",
		"3 SETTLE_ACTION_ACK ", "left",
	} {
		equal(t, <-seen, want)
	}
}

func TestAnErrorEndsALogMember(t *testing.T) {
	seen, calls := make(chan string, 1), 0
	member := delivering(2, seen).client(t).NewMember("g", []string{"t"}, ModeLog)
	is(t, member.Run(t.Context(), func(context.Context, ConsumedRecord) error {
		calls++
		return io.ErrNoProgress
	}), io.ErrNoProgress)
	equal(t, calls, 1)
	equal(t, <-seen, "left")
}

func TestClosingTheClientCancelsHandlers(t *testing.T) {
	client := delivering(1, nil).client(t)
	client.grace = time.Millisecond
	is(t, client.NewMember("g", []string{"t"}, ModeQueue).Run(t.Context(), func(ctx context.Context, _ ConsumedRecord) error {
		client.Close()
		return hang(ctx)
	}), ErrClosed)
}

func TestAMemberNeedsAHandler(t *testing.T) {
	member := delivering(1, make(chan string, 1)).client(t).NewMember("g", []string{"t"}, ModeLog)
	equal(t, status.Code(member.Run(t.Context(), nil)), codes.InvalidArgument)
}

func TestAMemberWithTheLargestLimitsGivesValidCredit(t *testing.T) {
	for _, option := range []MemberOption{WithPrefetch(math.MaxInt), WithConcurrency(math.MaxInt)} {
		config := new(Client).NewMember("g", nil, ModeLog, option).config
		limits, err := config.sessionLimits()
		equal(t, err, nil)
		records := session.New(config.hello, limits).Message().GetCredit().GetRecords()
		equal(t, records > 0 && records <= 1<<62, true)
	}
}

func TestAStreamThatWasSilentForTooLongIsDeadEvenWithAMessage(t *testing.T) {
	client := connect(t, []string{"127.0.0.1:1"})
	r, _ := client.newRoute(t.Context(), client.nodes.all[0], mainLane)
	l := link{client: client, stream: &memberStream{route: r, silenceMax: time.Second, silentAt: t0}}
	heard := received{message: &keldav1.SubscribeResponse{}}
	equal(t, l.check(heard, t0.Add(-time.Millisecond)), nil)
	equal(t, l.isAlive(t0), true)
	equal(t, l.check(heard, t0.Add(time.Second)).Retryable, true)
	equal(t, l.isAlive(t0.Add(time.Second)), false)
}

func TestNoHandlerStartsWithoutALiveStream(t *testing.T) {
	member := connect(t, []string{"127.0.0.1:1"}).NewMember("g", nil, ModeQueue)
	r := member.newRun(t.Context(), member.config.limits, nil)
	records := &keldav1.GroupRecords{LeaseId: 1, LeaseLeftMs: 600_000, Records: []*keldav1.ConsumedRecord{{}}}
	equal(t, r.take(&keldav1.SubscribeResponse{Event: &keldav1.SubscribeResponse_Records{Records: records}}), nil)
	r.advance()
	equal(t, r.running, 0)
}

func TestAnIdleStreamSendsAHeartbeatWithinItsInterval(t *testing.T) {
	outgoing := make(chan *keldav1.SubscribeRequest, outgoingMax)
	l := link{stream: &memberStream{outgoing: outgoing, heartbeat: time.Second, sendAt: t0, silentAt: t0.Add(time.Hour)}}
	nothing := func() *keldav1.SubscribeRequest { return nil }
	next := l.send(t0, nothing)
	equal(t, next.After(t0) && next.Before(t0.Add(time.Second)), true)
	l.send(next, nothing)
	equal(t, len(outgoing) == 2 && (<-outgoing).GetHeartbeat() != nil, true)
}
