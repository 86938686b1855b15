package kelda

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"go.opentelemetry.io/otel/propagation"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// appending returns a broker that acks each append unless onAppend ends the stream.
func appending(onAppend func(context.Context, *keldav1.ProduceHello, *keldav1.ProduceAppend) error) *broker {
	return &broker{produce: func(s keldav1.ProduceService_ProduceStreamServer) error {
		first, err := s.Recv()
		limits := &keldav1.Limits{RecordBytesMax: 1000, BatchBytesMax: 10_000, BatchRecordsMax: 100, RecordHeadersMax: 4}
		welcome := &keldav1.ProduceWelcome{Window: 8, PartitionCount: 1, TopicId: 7, Limits: limits}
		for response := (&keldav1.ProduceStreamResponse{Message: &keldav1.ProduceStreamResponse_Welcome{Welcome: welcome}}); err == nil; {
			_ = s.Send(response)
			request, err := s.Recv()
			if err != nil {
				return err
			}
			a := request.GetAppend()
			if err := onAppend(s.Context(), first.GetHello(), a); err != nil {
				return err
			}
			ack := stored(a.CorrelationId, a.GetPartition(), a.GetBatch().RecordCount, 100*a.Sequence)
			response = &keldav1.ProduceStreamResponse{Message: &keldav1.ProduceStreamResponse_Ack{Ack: ack}}
		}
		return err
	}}
}

func neverAcking() *broker {
	return appending(func(ctx context.Context, _ *keldav1.ProduceHello, _ *keldav1.ProduceAppend) error { return hang(ctx) })
}

func (b *broker) withTopic(config *keldav1.TopicConfig) *broker {
	b.config, b.call = config, func(context.Context) error { return nil }
	return b
}

func TestALostAckIsRepeatedInTheSameSession(t *testing.T) {
	seen := make(chan string, 10)
	var appends atomic.Int32
	client := appending(func(_ context.Context, hello *keldav1.ProduceHello, a *keldav1.ProduceAppend) error {
		seen <- fmt.Sprint(hello.SessionId, " ", hello.SessionEpoch, hello.GetTopicId(), a.Sequence)
		if appends.Add(1) == 2 {
			return status.Error(codes.Unavailable, "cut")
		}
		return nil
	}).client(t)
	p := must(client.NewProducer(t.Context(), "t"))
	equal(t, must(p.Produce(t.Context(), Record{})).Offset, 0)
	equal(t, must(p.Produce(t.Context(), Record{})).Offset, 100)
	is(t, p.Close(t.Context()), nil)
	for _, want := range []string{" 0 0 0", " 0 0 1", " 0 7 1"} {
		equal(t, <-seen, p.sessionID+want)
	}
}

func TestARecordThatBreaksALimitIsRefused(t *testing.T) {
	p := must(neverAcking().client(t).NewProducer(t.Context(), "t"))
	for _, record := range []Record{{Headers: make([]Header, 5)}, {Headers: []Header{{Key: "\xff"}}}, {TTL: -1}} {
		_, err := p.Send(t.Context(), record)
		equal(t, status.Code(err), codes.InvalidArgument)
	}
	_, err := p.Send(t.Context(), Record{Value: make([]byte, 998)})
	is(t, err, ErrRecordTooLarge)
	must(p.Send(t.Context(), Record{Value: make([]byte, 997)}))
}

func TestADeliverAtThatIsTooFarAheadFailsAlone(t *testing.T) {
	const day = 24 * time.Hour
	for retentionMs, limit := range map[int64]time.Duration{day.Milliseconds(): day, -1: 366 * day} {
		p := must(neverAcking().withTopic(&keldav1.TopicConfig{RetentionMs: &retentionMs}).client(t).NewProducer(t.Context(), "t"))
		must(p.Send(t.Context(), Record{DeliverAt: time.Now().Add(limit - time.Hour)}))
		_, err := p.Send(t.Context(), Record{DeliverAt: time.Now().Add(limit + time.Hour)})
		equal(t, status.Code(err), codes.InvalidArgument)
	}
}

func TestRecordsFailAtOnceDuringAPauseBeyondTheDeliveryTimeout(t *testing.T) {
	client := appending(func(context.Context, *keldav1.ProduceHello, *keldav1.ProduceAppend) error {
		return refusal(codes.ResourceExhausted, ErrQuotaExceeded, time.Hour).Err()
	}).client(t)
	p := must(client.NewProducer(t.Context(), "t"))
	for range 2 {
		_, err := p.Produce(t.Context(), Record{})
		is(t, err, ErrQuotaExceeded)
		equal(t, status.Code(err), codes.ResourceExhausted)
	}
}

func TestSendWaitsForRoomAndCloseGivesUpAtItsDeadline(t *testing.T) {
	p := must(neverAcking().client(t).NewProducer(t.Context(), "t", WithBufferBytes(1)))
	delivery := must(p.Send(t.Context(), Record{}))
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	_, err := p.Send(ctx, Record{})
	is(t, err, context.DeadlineExceeded)
	is(t, p.Close(ctx), context.DeadlineExceeded)
	_, err = delivery.Wait(t.Context())
	is(t, err, ErrClosed)
}

func TestARecordFailsAfterTheDeliveryTimeout(t *testing.T) {
	p := must(neverAcking().client(t).NewProducer(t.Context(), "t", WithDeliveryTimeout(20*time.Millisecond)))
	for range 2 {
		_, err := p.Produce(t.Context(), Record{})
		equal(t, status.Code(err), codes.DeadlineExceeded)
	}
}

// watched is a context that tells when a call begins to wait.
type watched struct {
	context.Context
	waits chan struct{}
}

func (w watched) Done() <-chan struct{} {
	w.waits <- struct{}{}
	return w.Context.Done()
}

func TestEachFlushThatWaitsForAFailedRecordFails(t *testing.T) {
	client := neverAcking().client(t)
	p := must(client.NewProducer(t.Context(), "t"))
	must(p.Send(t.Context(), Record{}))
	ctx, results := watched{t.Context(), make(chan struct{})}, make(chan error)
	for range 2 {
		go func() { results <- p.Flush(ctx) }()
		<-ctx.waits
	}
	client.Shutdown(ended())
	is(t, <-results, ErrClosed)
	is(t, <-results, ErrClosed)
	is(t, p.Flush(t.Context()), nil)
}

const traceparent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"

func TestOnlyARecordWithASpanAndWithoutATraceparentGetsOne(t *testing.T) {
	seen := make(chan []Header, 1)
	client := appending(func(_ context.Context, _ *keldav1.ProduceHello, a *keldav1.ProduceAppend) error {
		seen <- must(Unpack(a.GetBatch()))[0].Headers
		return nil
	}).client(t)
	p := must(client.NewProducer(t.Context(), "t"))
	headers := func(ctx context.Context, given []Header) string {
		must(p.Produce(ctx, Record{Headers: given}))
		return fmt.Sprintf("%s", <-seen)
	}
	traced := propagation.TraceContext{}.Extract(t.Context(), propagation.MapCarrier{"traceparent": traceparent})
	spare := make([]Header, 1)
	equal(t, headers(t.Context(), nil), "[]")
	equal(t, headers(traced, spare[:0]), "[{traceparent "+traceparent+"}]")
	equal(t, spare[0].Key, "")
	equal(t, headers(traced, []Header{{"traceparent", []byte("own")}}), "[{traceparent own}]")
	equal(t, headers(traced, make([]Header, 4)), "[{ } { } { } { }]")
}

// throttling sends `throttled` after each message.
type throttling struct {
	keldav1.ProduceService_ProduceStreamServer
}

func (s throttling) Send(response *keldav1.ProduceStreamResponse) error {
	_ = s.ProduceService_ProduceStreamServer.Send(response)
	return s.SendMsg(&keldav1.ProduceStreamResponse{Message: &keldav1.ProduceStreamResponse_Throttled{}})
}

func TestThrottledReachesTheOutbox(t *testing.T) {
	acking := appending(func(context.Context, *keldav1.ProduceHello, *keldav1.ProduceAppend) error { return nil })
	b := &broker{produce: func(s keldav1.ProduceService_ProduceStreamServer) error { return acking.produce(throttling{s}) }}
	p := must(b.client(t).NewProducer(t.Context(), "t"))
	must(p.Produce(t.Context(), Record{}))
	is(t, p.Close(t.Context()), nil)
	equal(t, p.outbox.renewedAt.IsZero(), false)
}

func TestOnlyAProducerWithoutALingerIsEager(t *testing.T) {
	client := neverAcking().client(t)
	equal(t, must(client.NewProducer(t.Context(), "t")).outbox.isEager, true)
	equal(t, must(client.NewProducer(t.Context(), "t", WithLinger(busyLinger))).outbox.isEager, false)
}

func TestRetentionDoesNotLimitADeliverAtInATopicThatKeepsRecords(t *testing.T) {
	retentionMs, keep := int64(1000), true
	b := neverAcking().withTopic(&keldav1.TopicConfig{RetentionMs: &retentionMs, KeepUntilSettled: &keep})
	must(must(b.client(t).NewProducer(t.Context(), "t")).Send(t.Context(), Record{DeliverAt: time.Now().Add(time.Hour)}))
}

func TestADelayCountsFromTheSend(t *testing.T) {
	var dueAt atomic.Int64
	b := appending(func(_ context.Context, _ *keldav1.ProduceHello, a *keldav1.ProduceAppend) error {
		dueAt.Store(must(Unpack(a.GetBatch()))[0].DeliverAt.UnixMilli())
		return nil
	})
	p := must(b.withTopic(nil).client(t).NewProducer(t.Context(), "t"))
	earliest := time.Now().Add(time.Hour).UnixMilli()
	must(p.Produce(t.Context(), Record{Delay: time.Hour}))
	equal(t, dueAt.Load() >= earliest && dueAt.Load() <= time.Now().Add(time.Hour).UnixMilli(), true)
	for _, record := range []Record{{Delay: -1}, {Delay: time.Hour, DeliverAt: time.Now()}, {Delay: aheadMax + time.Hour}} {
		equal(t, status.Code(errorOf(p.Send(t.Context(), record))), codes.InvalidArgument)
	}
}
