package kelda

import (
	"context"
	"fmt"
	"io"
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

func TestClosingTheClientReturnsTheErrorOfAMemberOnlyIfRunHadNoCaller(t *testing.T) {
	ctx, batch := t.Context(), func(context.Context, []ConsumedRecord) error { return nil }
	for _, it := range []struct {
		start func(*Member)
		want  error
	}{
		{func(m *Member) { go m.Run(ctx, succeed) }, ErrMemberFenced},
		{func(m *Member) { go m.RunBatch(ctx, 2, batch) }, ErrMemberFenced},
		{func(m *Member) { background(func() error { return m.Run(ctx, succeed) }) }, nil},
	} {
		logged := captureLog(t)
		client, streams := subscriptions(t)
		it.start(client.NewMember("g", nil, ModeQueue))
		await(t, streams).end <- refusal(codes.FailedPrecondition, ErrMemberFenced, 0).Err()
		until(t, func() bool { return logged.count("MEMBER_FENCED") > 0 })
		is(t, client.Close(), it.want)
		is(t, client.Close(), nil)
	}
}

func TestShutdownReturnsTheLastErrorOfAMemberWithoutACallerButNotItsOwnStop(t *testing.T) {
	for _, want := range []error{nil, io.ErrNoProgress} {
		client, streams := subscriptions(t)
		calls := make(chan string, 1)
		save := WithRevokeHandler(func(context.Context, []Assignment) error { return want })
		go client.NewMember("g", nil, ModeLog, WithAssignHandler(telling(calls, "assign")), save).Run(t.Context(), succeed)
		s := await(t, streams).welcome()
		await(t, calls)
		closed := background(func() error { return client.Shutdown(t.Context()) })
		equal(t, s.next(), "left")
		is(t, await(t, closed), want)
	}
}
