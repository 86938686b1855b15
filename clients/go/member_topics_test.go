package kelda

import (
	"context"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// declaredQueue describes a consumer group with a topic and a prefix.
type declaredQueue struct {
	keldav1.UnimplementedGroupServiceServer
}

func (declaredQueue) DescribeGroup(context.Context, *keldav1.DescribeGroupRequest) (*keldav1.DescribeGroupResponse, error) {
	topics := &keldav1.GroupTopics{Names: []string{"declared"}, Prefix: "unmatched"}
	return &keldav1.DescribeGroupResponse{Group: &keldav1.ConsumerGroup{Topics: topics}}, nil
}

func TestAMemberWarnsOfTopicsThatDoNotExist(t *testing.T) {
	log := captureLog(t)
	client := (&broker{
		groups: declaredQueue{},
		call:   func(context.Context) error { return refusal(codes.NotFound, ErrUnknownTopic, 0).Err() },
		subscribe: func(rpc keldav1.ConsumeService_SubscribeServer) error {
			(&subscription{ConsumeService_SubscribeServer: rpc, hello: must(rpc.Recv()).GetHello()}).welcome()
			return hang(rpc.Context())
		},
	}).client(t)
	client.grace, client.topicGrace = 0, time.Millisecond
	for _, topics := range [][]string{{"ordrs"}, nil} {
		background(func() error { return client.NewMember("g", topics, ModeQueue).Run(context.Background(), succeed) })
	}
	for _, part := range []string{"topic=ordrs", "topic=declared", "prefix=unmatched"} {
		until(t, func() bool { return log.count(part) == 1 })
	}
}
