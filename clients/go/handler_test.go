package kelda

import (
	"context"
	"fmt"
	"io"
	"runtime"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// obeying returns a handler that fails at its stop signal, and tells the cause.
func obeying(causes chan error) Handler {
	return func(ctx context.Context, _ ConsumedRecord) error {
		derived, cancel := context.WithCancel(ctx)
		defer cancel()
		<-StopContext(derived).Done()
		causes <- context.Cause(StopContext(ctx))
		return io.ErrNoProgress
	}
}

func telling(calls chan string, name string) AssignmentHandler {
	return func(_ context.Context, partitions []Assignment) error {
		calls <- fmt.Sprint(name, partitions)
		return nil
	}
}

func TestARevokeInterruptsItsHandlerWithoutACommitAndWithoutEndingTheMember(t *testing.T) {
	client, streams := subscriptions(t)
	calls, causes := make(chan string, 3), make(chan error, 1)
	stop, result := runMember(t, client, ModeLog, func(ctx context.Context, record ConsumedRecord) error {
		calls <- fmt.Sprint("epoch ", record.Epoch)
		return obeying(causes)(ctx, record)
	}, WithAssignHandler(telling(calls, "assign")), WithRevokeHandler(telling(calls, "revoke")))
	s := await(t, streams).welcome().deliver(0, 1)
	equal(t, await(t, calls), "assign[{t 0 7 false}]")
	equal(t, await(t, calls), "epoch 7")
	revoke := &keldav1.SubscribeRevoke{Partitions: []*keldav1.AssignedPartition{{Topic: "t", Epoch: 7}}}
	_ = s.Send(&keldav1.SubscribeResponse{Event: &keldav1.SubscribeResponse_Revoke{Revoke: revoke}})
	is(t, await(t, causes), ErrRevoked)
	equal(t, s.next(), "revoked")
	equal(t, await(t, calls), "revoke[{t 0 7 false}]")
	stop()
	equal(t, s.next(), "left")
	is(t, await(t, result), nil)
	equal(t, len(calls), 0)
}

func TestAFinalErrorLosesThePartitions(t *testing.T) {
	client, streams := subscriptions(t)
	calls := make(chan string, 1)
	_, result := runMember(t, client, ModeLog, succeed, WithRevokeHandler(telling(calls, "revoke")))
	await(t, streams).welcome().end <- refusal(codes.FailedPrecondition, ErrMemberFenced, 0).Err()
	is(t, await(t, result), ErrMemberFenced)
	equal(t, await(t, calls), "revoke[{t 0 7 true}]")
}

func TestAFailedAssignHandlerEndsTheMemberBeforeAnyRecord(t *testing.T) {
	client, streams := subscriptions(t)
	_, result := runMember(t, client, ModeLog, succeed, WithAssignHandler(func(context.Context, []Assignment) error { return io.ErrNoProgress }))
	equal(t, await(t, streams).welcome().deliver(0).next(), "left")
	is(t, await(t, result), io.ErrNoProgress)
}

func TestAnOutageBeyondTheSessionTimeoutInterruptsAHandlerWhoseRecordThenComesAgain(t *testing.T) {
	client, streams := subscriptions(t)
	causes, isFirst := make(chan error, 1), true
	resumed := make(chan bool, 1)
	runMember(t, client, ModeLog, func(ctx context.Context, record ConsumedRecord) error {
		if !isFirst {
			return nil
		}
		isFirst = false
		defer func() { <-resumed }()
		return obeying(causes)(ctx, record)
	}, WithSessionTimeout(time.Millisecond))
	await(t, streams).welcome().deliver(0).end <- errCut
	is(t, await(t, causes), ErrOwnershipLost)
	s := await(t, streams).welcome().deliver(0, 1)
	close(resumed)
	equal(t, s.next(), "cancelled")
	equal(t, await(t, streams).welcome().deliver(0).next(), "commit 1")
}

func TestAHandlerThatGivesUpAtTheExtensionLimitCostsAnAttempt(t *testing.T) {
	logged, causes := captureLog(t), make(chan error, 1)
	client, streams := subscriptions(t)
	runMember(t, client, ModeQueue, obeying(causes), WithExtensionLimit(time.Millisecond))
	equal(t, await(t, streams).welcome().deliver(0).next(), "NACK batch=false")
	is(t, await(t, causes), ErrExtensionLimit)
	equal(t, logged.count("extension limit"), 1)
}

func TestANackHasItsDelayAndSaysWhetherABatchHasFailed(t *testing.T) {
	client, streams := subscriptions(t)
	go client.NewMember("g", nil, ModeQueue).RunBatch(t.Context(), 3, func(_ context.Context, records []ConsumedRecord) error {
		equal(t, records[0].LastCause, keldav1.RedeliveryCause_REDELIVERY_CAUSE_NACKED)
		return fmt.Errorf("wrapped: %w", RetryAfter(time.Duration(1-records[0].Offset)*time.Second, io.EOF))
	})
	s := await(t, streams).welcome()
	equal(t, s.deliver(0, 1).next(), "NACK batch=true ms=1000")
	equal(t, s.deliver(2).next(), "NACK batch=false ms=0")
}

func TestAResultGoesOutWhileTheNextHandlerRunsEvenIfItsGoroutineHasEnded(t *testing.T) {
	for want, end := range map[string]func(){"ACK": func() {}, "NACK batch=false": runtime.Goexit} {
		client, streams := subscriptions(t)
		contexts, proceed := make(chan context.Context, 2), make(chan bool)
		runMember(t, client, ModeQueue, func(ctx context.Context, record ConsumedRecord) error {
			if contexts <- ctx; record.Offset == 0 {
				end()
			} else {
				<-proceed
			}
			return nil
		}, WithPrefetch(1))
		s := await(t, streams).welcome()
		equal(t, s.deliver(0, 1).next(), want)
		is(t, StopContext(await(t, contexts)).Err(), context.Canceled)
		is(t, StopContext(await(t, contexts)).Err(), nil)
		close(proceed)
		equal(t, s.next(), "ACK")
	}
}

func TestNoHandlerFollowsAnotherWithoutAStream(t *testing.T) {
	client, streams := subscriptions(t)
	started, proceed := make(chan int64, 2), make(chan bool)
	_, result := runMember(t, client, ModeLog, func(_ context.Context, record ConsumedRecord) error {
		started <- record.Offset
		<-proceed
		return nil
	})
	await(t, streams).welcome().deliver(0, 1).end <- errCut
	s := await(t, streams)
	close(proceed)
	s.end <- refusal(codes.FailedPrecondition, ErrMemberFenced, 0).Err()
	is(t, await(t, result), ErrMemberFenced)
	equal(t, len(started), 1)
}

func TestABatchHandlerMayKeepItsRecords(t *testing.T) {
	client, streams := subscriptions(t)
	batches := make(chan []ConsumedRecord, 2)
	go client.NewMember("g", nil, ModeLog).RunBatch(t.Context(), 1, func(_ context.Context, records []ConsumedRecord) error {
		batches <- records
		return nil
	})
	s := await(t, streams).welcome().deliver(0, 1)
	first, second := await(t, batches), await(t, batches)
	equal(t, [2]int64{first[0].Offset, second[0].Offset}, [2]int64{0, 1})
	for s.next() == "commit 1" {
	}
}
