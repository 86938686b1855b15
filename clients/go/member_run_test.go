package kelda

import (
	"context"
	"fmt"
	"io"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

func TestAMemberOutlastsTheTimeoutOfItsClientAndKeepsItsTopics(t *testing.T) {
	logged := captureLog(t)
	client, streams := subscriptions(t)
	runMember(t, client, ModeQueue, succeed)
	s := await(t, streams).welcome()
	client.timeout = time.Nanosecond
	for range 3 {
		s.end <- errCut
		s = await(t, streams)
	}
	equal(t, fmt.Sprint(s.hello.Topics.GetNames()), "[t]")
	equal(t, s.welcome().deliver(0).next(), "ACK")
	equal(t, logged.count("keeps trying group=g"), 1)
}

func TestAMemberThatIsStoppedWhileItReconnectsLeaves(t *testing.T) {
	client, streams := subscriptions(t)
	client.grace = patience
	stop, result := runMember(t, client, ModeLog, succeed)
	await(t, streams).welcome().end <- errCut
	s := await(t, streams)
	stop()
	s.end <- errCut
	// This one breaks during the leave.
	await(t, streams).welcome().end <- errCut
	equal(t, await(t, streams).welcome().next(), "left")
	is(t, await(t, result), nil)
}

func TestAGapAPanicAndTheEndOfAMemberAreLoggedByDefault(t *testing.T) {
	logged := captureLog(t)
	client, streams := subscriptions(t)
	_, result := runMember(t, client, ModeQueue, func(context.Context, ConsumedRecord) error { panic("oh") })
	s := await(t, streams).welcome()
	_ = s.Send(&keldav1.SubscribeResponse{Event: &keldav1.SubscribeResponse_Gap{Gap: &keldav1.GroupGap{ToOffset: 88}}})
	equal(t, s.deliver(88).next(), "NACK batch=false")
	s.end <- refusal(codes.FailedPrecondition, ErrMemberFenced, 0).Err()
	is(t, await(t, result), ErrMemberFenced)
	for part, want := range map[string]int{"ToOffset:88": 1, "panicked: oh": 1, "MEMBER_FENCED": 1, "INFO": 0} {
		equal(t, logged.count(part), want)
	}
}

func TestAFailureAfterAStopCostsNoAttemptInAQueueAndStillEndsALogMember(t *testing.T) {
	for mode, want := range map[Mode]error{ModeQueue: nil, ModeLog: io.ErrNoProgress} {
		client, streams := subscriptions(t)
		stops := make(chan func(), 1)
		stop, result := runMember(t, client, mode, func(context.Context, ConsumedRecord) error {
			(<-stops)()
			return io.ErrNoProgress
		})
		stops <- stop
		s := await(t, streams).welcome().deliver(0)
		if mode == ModeQueue {
			equal(t, s.next(), "RELEASE")
		}
		equal(t, s.next(), "left")
		is(t, await(t, result), want)
	}
}

func TestAStoppedMemberGivesUpWithoutABrokerAndTellsOfUnconfirmedResults(t *testing.T) {
	for hasResult, want := range map[bool]codes.Code{false: codes.OK, true: codes.Unavailable} {
		client, streams := subscriptions(t)
		client.grace = time.Millisecond
		stop, result := runMember(t, client, ModeQueue, succeed)
		s := await(t, streams).welcome()
		if hasResult {
			s.deliver(0)
		}
		s.end <- errCut
		await(t, streams)
		stop()
		equal(t, status.Code(await(t, result)), want)
	}
}

func TestTheFirstJoinAndAReconnectWithATimeoutHaveALimit(t *testing.T) {
	client, _ := subscriptions(t, WithTimeout(time.Millisecond))
	_, result := runMember(t, client, ModeQueue, succeed)
	is(t, await(t, result), context.DeadlineExceeded)

	client, streams := subscriptions(t)
	_, result = runMember(t, client, ModeQueue, succeed, WithReconnectTimeout(time.Millisecond))
	await(t, streams).welcome().end <- errCut
	equal(t, status.Code(await(t, result)), codes.Unavailable)
}

func TestTheDefaultLogCountsTheLinesThatItLeavesOut(t *testing.T) {
	logged, client := captureLog(t), (&broker{}).client(t)
	for i := range warningsMax + 3 {
		_, ok := client.warnings.admit("early", t0)
		equal(t, ok, i < warningsMax)
		client.warnings.admit("late", time.Now().Add(time.Hour))
	}
	client.logger.Warn("early")
	client.logger.Warn("late")
	is(t, client.Close(), nil)
	equal(t, [3]int{logged.count("early suppressed=3"), logged.count("late suppressed=4"), logged.count("WARN late")}, [3]int{1, 1, 1})
}

func TestEachReasonOfAThrottleIsLoggedOnce(t *testing.T) {
	logged := captureLog(t)
	client, streams := subscriptions(t)
	runMember(t, client, ModeQueue, succeed)
	s, full := await(t, streams).welcome(), keldav1.ThrottleReason_THROTTLE_REASON_BUDGET_FULL
	for _, reason := range []keldav1.ThrottleReason{keldav1.ThrottleReason_THROTTLE_REASON_QUOTA, full, full} {
		throttle := &keldav1.GroupThrottle{Reason: reason, Message: reason.String()}
		_ = s.Send(&keldav1.SubscribeResponse{Event: &keldav1.SubscribeResponse_Throttled{Throttled: throttle}})
	}
	equal(t, s.deliver(0).next(), "ACK")
	equal(t, [2]int{logged.count("QUOTA"), logged.count("BUDGET_FULL")}, [2]int{1, 1})
}

func TestAMemberThatHasJoinedFollowsItsConsumerGroupIfAnOlderBrokerRefusesItsTopics(t *testing.T) {
	mismatch := refusal(codes.FailedPrecondition, ErrGroupMismatch, 0).Err()
	client, streams := subscriptions(t)
	_, result := runMember(t, client, ModeQueue, succeed)
	await(t, streams).end <- mismatch
	is(t, await(t, result), ErrGroupMismatch)

	_, result = runMember(t, client, ModeQueue, succeed)
	await(t, streams).welcome().end <- errCut
	await(t, streams).end <- mismatch
	s := await(t, streams)
	equal(t, s.hello.Topics == nil, true)
	s.end <- mismatch
	is(t, await(t, result), ErrGroupMismatch)
}
