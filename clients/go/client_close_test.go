package kelda

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

func answering(err error) *broker {
	return appending(func(context.Context, *keldav1.ProduceHello, *keldav1.ProduceAppend) error { return err })
}

func TestClosingTheClientFlushesItsProducers(t *testing.T) {
	client := answering(nil).client(t)
	p := must(client.NewProducer(t.Context(), "t", WithLinger(time.Hour), WithDeliveryTimeout(2*time.Hour)))
	delivery := must(p.Send(t.Context(), Record{}))
	is(t, await(t, background(client.Close)), nil)
	_, err := delivery.Wait(t.Context())
	is(t, err, nil)
	_, err = p.Send(t.Context(), Record{})
	is(t, err, ErrClosed)
}

func TestClosingTheClientCountsTheFailedRecordsThatNobodyHasSeen(t *testing.T) {
	for seen, want := range []string{"2 of the records for t", "1 of the records for t", "<nil>"} {
		logged := captureLog(t)
		client := answering(refusal(codes.FailedPrecondition, ErrTopicReplaced, 0).Err()).client(t)
		// Two empty records fill a batch.
		p := must(client.NewProducer(t.Context(), "t", WithLinger(time.Minute), WithBatchBytes(4)))
		deliveries := []Delivery{must(p.Send(t.Context(), Record{})), must(p.Send(t.Context(), Record{}))}
		for i := range 2 * seen {
			_, err := deliveries[i/2].Wait(t.Context())
			is(t, err, ErrTopicReplaced)
		}
		equal(t, strings.Contains(fmt.Sprint(client.Close()), want), true)
		equal(t, logged.count("topic=t records=2"), 1)
		is(t, client.Close(), nil)
	}
}

func TestClosingTheClientEndsWithTheDeliveryTimeoutAndRepeatsNoErrorOfAFlush(t *testing.T) {
	for isFlushed, want := range map[bool]codes.Code{false: codes.DeadlineExceeded, true: codes.OK} {
		client := neverAcking().client(t)
		p := must(client.NewProducer(t.Context(), "t", WithDeliveryTimeout(20*time.Millisecond)))
		must(p.Send(t.Context(), Record{}))
		if isFlushed {
			equal(t, status.Code(p.Flush(t.Context())), codes.DeadlineExceeded)
		}
		equal(t, status.Code(client.Close()), want)
	}
}

func TestClosingTheClientReleasesTheRecordOfACancelledHandlerAndLeaves(t *testing.T) {
	client, streams := subscriptions(t)
	client.grace = patience
	started := make(chan bool)
	_, result := runMember(t, client, ModeQueue, func(ctx context.Context, _ ConsumedRecord) error {
		close(started)
		return hang(ctx)
	})
	s := await(t, streams).welcome().deliver(0)
	await(t, started)
	closed := background(client.Close)
	equal(t, s.next(), "RELEASE")
	equal(t, s.next(), "left")
	is(t, await(t, closed), nil)
	is(t, await(t, result), ErrClosed)
}

func TestShutdownLetsAHandlerFinish(t *testing.T) {
	client, streams := subscriptions(t)
	started := make(chan bool)
	runMember(t, client, ModeQueue, func(ctx context.Context, _ ConsumedRecord) error {
		close(started)
		<-StopContext(ctx).Done()
		return ctx.Err()
	})
	s := await(t, streams).welcome().deliver(0)
	await(t, started)
	closed := background(func() error { return client.Shutdown(t.Context()) })
	equal(t, s.next(), "ACK")
	equal(t, s.next(), "left")
	is(t, await(t, closed), nil)
}

func TestShutdownReportsTheRecordsAndHandlersThatItGivesUp(t *testing.T) {
	client := neverAcking().client(t)
	must(must(client.NewProducer(t.Context(), "t")).Send(t.Context(), Record{}))
	is(t, client.Shutdown(ended()), ErrClosed)

	client = delivering(1, nil).client(t)
	_, result := runMember(t, client, ModeQueue, func(ctx context.Context, _ ConsumedRecord) error {
		is(t, client.Shutdown(ended()), context.Canceled)
		return hang(ctx)
	})
	is(t, await(t, result), ErrClosed)
}
