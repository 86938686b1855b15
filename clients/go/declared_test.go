package kelda

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// declaring answers each CreateGroup with the next of its errors, and counts the updates.
type declaring struct {
	keldav1.UnimplementedGroupServiceServer
	errs    chan error
	updates atomic.Int32
}

func (g *declaring) CreateGroup(context.Context, *keldav1.CreateGroupRequest) (*keldav1.CreateGroupResponse, error) {
	return &keldav1.CreateGroupResponse{Created: true}, <-g.errs
}

func (g *declaring) UpdateGroup(context.Context, *keldav1.UpdateGroupRequest) (*keldav1.UpdateGroupResponse, error) {
	g.updates.Add(1)
	return &keldav1.UpdateGroupResponse{}, nil
}

func TestATopicThatExistsIsReturnedAlsoByAnOlderNode(t *testing.T) {
	errs := make(chan error, 2)
	admin := (&broker{
		config: &keldav1.TopicConfig{RetentionMs: proto.Int64(7)},
		call:   func(context.Context) error { return nil },
		create: func(*keldav1.CreateTopicRequest) (*keldav1.CreateTopicResponse, error) {
			return &keldav1.CreateTopicResponse{Topic: &keldav1.Topic{Name: "untyped"}, Existed: true}, <-errs
		},
	}).client(t).Admin()
	exists := refusal(codes.AlreadyExists, ErrTopicExists, 0).Err()
	errs <- exists
	is(t, errorOf(admin.CreateTopic(t.Context(), &keldav1.CreateTopicRequest{})), ErrTopicExists)

	request := &keldav1.CreateTopicRequest{IfNotExists: true, Schema: &keldav1.Schema{}}
	errs <- errCut
	errs <- exists
	equal(t, must(admin.CreateTopic(t.Context(), request)).GetConfig().GetRetentionMs(), 7)
	errs <- nil
	equal(t, must(admin.CreateTopic(t.Context(), request)).Name, "untyped")
}

func TestTheCreationOfAConsumerGroupIsRepeatedOnlyIfThatIsHarmless(t *testing.T) {
	groups := &declaring{errs: make(chan error, 3)}
	admin := (&broker{groups: groups}).client(t).Admin()
	groups.errs <- errCut
	groups.errs <- errCut
	groups.errs <- nil
	equal(t, status.Code(errorOf(admin.CreateGroup(t.Context(), &keldav1.CreateGroupRequest{}))), codes.Unavailable)
	equal(t, must(admin.CreateGroup(t.Context(), &keldav1.CreateGroupRequest{IfNotExists: true})).Created, true)
}

func TestAnOlderNodeIsNotAskedToCheckAnUpdateWhichItWouldMake(t *testing.T) {
	groups := &declaring{errs: make(chan error, 1)}
	admin := (&broker{groups: groups}).client(t).Admin()
	var got string
	for _, code := range []codes.Code{codes.Unimplemented, codes.OK, codes.InvalidArgument, codes.PermissionDenied} {
		groups.errs <- status.Error(code, "probe")
		_, err := admin.UpdateGroup(t.Context(), &keldav1.UpdateGroupRequest{Filter: proto.String("true"), ValidateOnly: true})
		got += fmt.Sprint(status.Code(err), " ", groups.updates.Load(), ";")
	}
	equal(t, got, "Unimplemented 0;OK 1;OK 2;OK 3;")
}

func TestAMemberLogsEachDeclaredValueOnce(t *testing.T) {
	logged := captureLog(t)
	client, streams := subscriptions(t)
	runMember(t, client, ModeQueue, succeed, WithGroupFilter("a\n> 1"), WithFollowDeclaredFilter(), WithAttemptsMax(3))
	for _, attempts := range []string{"50", "50", "60"} {
		s := await(t, streams)
		equal(t, s.hello.FollowDeclaredFilter && s.hello.Config.LeaseMs == nil, true)
		welcome := &keldav1.SubscribeWelcome{ResumeToken: "token", HeartbeatIntervalMs: 60_000, SilenceMsMax: 600_000}
		welcome.Overrides = []*keldav1.SettingOverride{
			{Setting: "filter", Requested: s.hello.Filter}, {Setting: "attempts_max", Requested: "3", Declared: attempts},
		}
		_ = s.Send(&keldav1.SubscribeResponse{Event: &keldav1.SubscribeResponse_Welcome{Welcome: welcome}})
		must(s.Recv())
		s.end <- errCut
	}
	equal(t, logged.count("has declared"), 3)
	equal(t, logged.count("consumer group g has declared filter = (none), which holds; this member asked for a > 1\n"), 1)
	equal(t, logged.count("consumer group g has declared attempts_max = 50, which holds; this member asked for 3\n"), 1)
}

func TestAStallIsLoggedAlthoughItsThrottleWasHarmlessBefore(t *testing.T) {
	logged := captureLog(t)
	client, streams := subscriptions(t)
	runMember(t, client, ModeQueue, succeed)
	s := await(t, streams).welcome()
	const stall = keldav1.StallReason_STALL_REASON_FILTER
	for _, throttle := range []*keldav1.GroupThrottle{{Message: "soon"}, {Message: "no field", Stall: stall}, {Message: "no field", Stall: stall}} {
		throttle.Reason = keldav1.ThrottleReason_THROTTLE_REASON_UNAVAILABLE
		_ = s.Send(&keldav1.SubscribeResponse{Event: &keldav1.SubscribeResponse_Throttled{Throttled: throttle}})
	}
	equal(t, s.deliver(0).next(), "ACK")
	equal(t, logged.count("held back group=g why=soon"), 1)
	equal(t, logged.count(`stalled until somebody acts group=g why="no field"`), 1)
}
