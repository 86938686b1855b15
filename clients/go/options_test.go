package kelda

import (
	"context"
	"fmt"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func errorOf[T any](_ T, err error) error { return err }

func TestWrongCallsFailAtOnce(t *testing.T) {
	client, ctx := (&broker{}).client(t), t.Context()
	run := func(option MemberOption) error {
		return client.NewMember("g", nil, ModeQueue, option).Run(ctx, succeed)
	}
	batch := func(size int) error {
		return client.NewMember("g", nil, ModeQueue).RunBatch(ctx, size, func(context.Context, []ConsumedRecord) error { return nil })
	}
	<-Delivery{}.Done()
	for i, err := range []error{
		errorOf(NewClient([]string{"127.0.0.1:1"}, nil)), errorOf(client.NewProducer(ctx, "t", nil)), errorOf(client.NewReader(ctx, "t", nil)),
		errorOf(Delivery{}.Wait(ctx)), run(nil), run(WithSessionTimeout(30)), run(WithProcessingTimeout(30)), run(WithRevokeTimeout(30)),
		run(WithExtensionLimit(-time.Second)), run(WithReconnectTimeout(30)), run(WithAssignHandler(telling(nil, ""))), batch(0), batch(10_001),
	} {
		if status.Code(err) != codes.InvalidArgument {
			t.Errorf("call %d: got %v", i, err)
		}
	}
}

func TestRevokeTimeoutAndExtensionLimitFollowTheProcessingTimeout(t *testing.T) {
	for want, options := range map[string][]MemberOption{
		"300000 1h0m0s":  nil,
		"2000 2s":        {WithProcessingTimeout(2 * time.Second)},
		"3600000 1h0m0s": {WithProcessingTimeout(time.Hour)},
		"0 2h0m0s":       {WithProcessingTimeout(2 * time.Hour)},
		"1000 0s":        {WithRevokeTimeout(time.Second), WithExtensionLimit(0), WithProcessingTimeout(time.Minute)},
	} {
		config := new(Client).NewMember("g", nil, ModeLog, options...).config
		equal(t, fmt.Sprint(config.hello.RevokeTimeoutMs, config.limits.Extension), want)
	}
}

func TestAModeHasTheSpellingsOfAllLibraries(t *testing.T) {
	for _, text := range []string{"queue_by_key", "queue-by-key", "QueueByKey", "GROUP_MODE_QUEUE_BY_KEY"} {
		equal(t, must(ParseMode(text)), ModeQueueByKey)
	}
	equal(t, must(ParseMode("LOG")) == ModeLog && must(ParseMode("queue")) == ModeQueue, true)
	equal(t, status.Code(errorOf(ParseMode(""))), codes.InvalidArgument)
}

func TestOnlyAQueueWithoutAPrefetchAdapts(t *testing.T) {
	adapts := func(mode Mode, options ...MemberOption) bool {
		limits, _ := new(Client).NewMember("g", nil, mode, options...).config.sessionLimits()
		return limits.IsAdaptive
	}
	equal(t, adapts(ModeQueue) && adapts(ModeQueueByKey), true)
	equal(t, adapts(ModeLog) || adapts(ModeQueue, WithPrefetch(0)), false)
}
