package kelda

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

func TestAWaitIsLoggedAfterASecondThenRarelyAndAtItsEnd(t *testing.T) {
	log, cut := captureLog(t), newError(codes.Unavailable, "cut")
	w := (&Client{logger: slog.Default()}).newWaitLog("the reader", slog.String("topic", "t"))
	w.fail(cut, t0)
	w.fail(cut, t0.Add(quietWait-1))
	w.end()
	equal(t, log.count("kelda"), 0)
	for second := range 65 {
		w.fail(cut, t0.Add(time.Duration(second)*time.Second))
	}
	w.end()
	equal(t, log.count(`WARN kelda: the reader waits, and keeps trying topic=t error="kelda: Unavailable: cut"`), 3)
	equal(t, log.count("the reader goes on topic=t"), 1)
}

func TestCallsReadersAndProducersWarnAtOnceOfALongPause(t *testing.T) {
	log, full := captureLog(t), refusal(codes.ResourceExhausted, ErrOverloaded, time.Hour).Err()
	b := appending(func(context.Context, *keldav1.ProduceHello, *keldav1.ProduceAppend) error { return full })
	b.call = func(context.Context) error { return full }
	b.consume = func(_ *keldav1.ConsumeRequest, s keldav1.ConsumeService_ConsumeServer) error {
		_ = s.Send(started(0, 0, 60_000))
		return full
	}
	client := b.client(t, WithTimeout(2*time.Hour))
	go client.Admin().GetTopic(t.Context(), "t")
	must(client.NewReader(t.Context(), "t", WithFollow()))
	must(must(client.NewProducer(t.Context(), "t")).Send(t.Context(), Record{}))
	for _, subject := range []string{"a call", "the reader", "the producer"} {
		until(t, func() bool { return log.count(subject+" waits") == 1 })
	}
}

func TestTheQuotasOfAReaderAndAProducerAreLoggedOnce(t *testing.T) {
	log := captureLog(t)
	beat := &keldav1.ConsumeResponse{Event: &keldav1.ConsumeResponse_Heartbeat{Heartbeat: &keldav1.ConsumeHeartbeat{ThrottledMs: 600}}}
	reading := consuming(func(*keldav1.ConsumeRequest) []*keldav1.ConsumeResponse {
		return []*keldav1.ConsumeResponse{started(0, 1, 60_000), beat, beat, beat, beat, batchAt(0, 1)}
	})
	must(must(reading.client(t).NewReader(t.Context(), "t")).Next(t.Context()))
	equal(t, log.count("a quota delays records topic=t"), 1)

	p, stream, _ := openProducer(t)
	_ = stream.Send(&keldav1.ProduceStreamResponse{Message: &keldav1.ProduceStreamResponse_Throttled{}})
	result := produceKeyed(t, p)
	stream.answer(nil)
	is(t, await(t, result), nil)
	equal(t, log.count("a quota delays records topic=t"), 2)
}

func TestOnlyAFollowerWithoutATimeoutOfTheProgramOutlastsTheDefault(t *testing.T) {
	for _, c := range []struct{ follows, hasTimeout, outlasts bool }{{true, false, true}, {true, true, false}, {false, false, false}} {
		var streams atomic.Int32
		// The pause is longer than the default timeout, so a reader with that limit gives up at once.
		b := &broker{consume: func(_ *keldav1.ConsumeRequest, s keldav1.ConsumeService_ConsumeServer) error {
			streams.Add(1)
			_ = s.Send(started(0, 1, 60_000))
			return refusal(codes.ResourceExhausted, ErrOverloaded, time.Hour).Err()
		}}
		log := captureLog(t)
		var options []ClientOption
		if c.hasTimeout {
			options = append(options, WithTimeout(time.Minute))
		}
		r := must(b.client(t, options...).NewReader(t.Context(), "t", func(config *readerConfig) { config.follow = c.follows }))
		result := background(func() error { return errorOf(r.Next(t.Context())) })
		if c.outlasts {
			until(t, func() bool { return log.count("the reader waits") == 1 })
			r.Close()
			is(t, await(t, result), ErrClosed)
		} else {
			is(t, await(t, result), ErrOverloaded)
		}
		equal(t, streams.Load(), 1)
	}
}
