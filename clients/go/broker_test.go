package kelda

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// broker is a node that plays the script of a test.
type broker struct {
	keldav1.UnimplementedClusterServiceServer
	keldav1.UnimplementedTopicServiceServer
	keldav1.UnimplementedProduceServiceServer
	keldav1.UnimplementedConsumeServiceServer

	groups               keldav1.GroupServiceServer
	tables               keldav1.TableServiceServer
	offsets              func() *keldav1.ListOffsetsResponse
	isNotReady, isFrozen bool
	statusDelay          time.Duration
	config               *keldav1.TopicConfig
	// call answers GetTopic and DeleteTopic.
	call      func(context.Context) error
	create    func(*keldav1.CreateTopicRequest) (*keldav1.CreateTopicResponse, error)
	append    func(context.Context, *keldav1.ProduceRequest) (*keldav1.ProduceResponse, error)
	produce   func(keldav1.ProduceService_ProduceStreamServer) error
	consume   func(*keldav1.ConsumeRequest, keldav1.ConsumeService_ConsumeServer) error
	subscribe func(keldav1.ConsumeService_SubscribeServer) error
	watch     func(keldav1.ClusterService_WatchClusterServer) error
}

func (b *broker) GetStatus(ctx context.Context, _ *keldav1.GetStatusRequest) (*keldav1.GetStatusResponse, error) {
	time.Sleep(b.statusDelay)
	if b.isFrozen {
		return nil, hang(ctx)
	}
	return &keldav1.GetStatusResponse{Ready: !b.isNotReady}, nil
}

func (b *broker) CreateTopic(_ context.Context, request *keldav1.CreateTopicRequest) (*keldav1.CreateTopicResponse, error) {
	return b.create(request)
}

func (b *broker) GetTopic(ctx context.Context, _ *keldav1.GetTopicRequest) (*keldav1.GetTopicResponse, error) {
	if b.call == nil {
		return &keldav1.GetTopicResponse{}, nil
	}
	return &keldav1.GetTopicResponse{Topic: &keldav1.Topic{Config: b.config}}, b.call(ctx)
}

func (b *broker) DeleteTopic(ctx context.Context, _ *keldav1.DeleteTopicRequest) (*keldav1.DeleteTopicResponse, error) {
	return &keldav1.DeleteTopicResponse{}, b.call(ctx)
}

func (b *broker) ListTopics(_ context.Context, request *keldav1.ListTopicsRequest) (*keldav1.ListTopicsResponse, error) {
	next := map[string]string{"": "b", "b": "c"}[request.PageToken]
	if request.Prefix == "unmatched" {
		return &keldav1.ListTopicsResponse{}, nil
	}
	if request.Prefix == "endless" {
		next = "b"
	}
	return &keldav1.ListTopicsResponse{Topics: []*keldav1.Topic{{Name: request.Prefix + request.PageToken}}, NextPageToken: next}, nil
}

func (b *broker) ListOffsets(context.Context, *keldav1.ListOffsetsRequest) (*keldav1.ListOffsetsResponse, error) {
	return b.offsets(), nil
}

func (b *broker) Produce(ctx context.Context, request *keldav1.ProduceRequest) (*keldav1.ProduceResponse, error) {
	return b.append(ctx, request)
}

func (b *broker) ProduceStream(s keldav1.ProduceService_ProduceStreamServer) error {
	return b.produce(s)
}

func (b *broker) Consume(request *keldav1.ConsumeRequest, s keldav1.ConsumeService_ConsumeServer) error {
	return b.consume(request, s)
}

func (b *broker) Subscribe(s keldav1.ConsumeService_SubscribeServer) error { return b.subscribe(s) }

func (b *broker) WatchCluster(_ *keldav1.WatchClusterRequest, s keldav1.ClusterService_WatchClusterServer) error {
	return b.watch(s)
}

func (b *broker) start(t *testing.T, options ...grpc.ServerOption) string {
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	server := grpc.NewServer(append(options, grpc.WaitForHandlers(true))...)
	keldav1.RegisterClusterServiceServer(server, b)
	keldav1.RegisterTopicServiceServer(server, b)
	keldav1.RegisterProduceServiceServer(server, b)
	keldav1.RegisterConsumeServiceServer(server, b)
	if b.groups != nil {
		keldav1.RegisterGroupServiceServer(server, b.groups)
	}
	if b.tables != nil {
		keldav1.RegisterTableServiceServer(server, b.tables)
	}
	go server.Serve(listener)
	t.Cleanup(server.Stop)
	return listener.Addr().String()
}

func (b *broker) client(t *testing.T, options ...ClientOption) *Client {
	return connect(t, []string{b.start(t)}, options...)
}

func connect(t *testing.T, addresses []string, options ...ClientOption) *Client {
	client := must(NewClient(addresses, options...))
	t.Cleanup(func() { client.Shutdown(ended()) })
	return client
}

func ended() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

func hang(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

func refusal(code codes.Code, reason Reason, delay time.Duration) *status.Status {
	info := &errdetails.ErrorInfo{Domain: "kelda", Reason: string(reason), Metadata: map[string]string{"topic": "t"}}
	return must(status.New(code, "refused").WithDetails(info, &errdetails.RetryInfo{RetryDelay: durationpb.New(delay)}))
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func equal[T comparable](t *testing.T, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("got %v, want %v", got, want)
	}
}

func is(t *testing.T, err, target error) {
	t.Helper()
	if !errors.Is(err, target) {
		t.Errorf("got the error %v, want %v", err, target)
	}
}
