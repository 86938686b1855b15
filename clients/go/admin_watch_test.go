package kelda

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc/codes"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

func TestAWatchJoinsPartsAndStartsAnewAfterABreak(t *testing.T) {
	var streams atomic.Int32
	client := (&broker{watch: func(s keldav1.ClusterService_WatchClusterServer) error {
		part := func(name string, more bool) *keldav1.ClusterUpdate {
			return &keldav1.ClusterUpdate{RemovedTopics: []string{name}, More: more}
		}
		_ = s.Send(&keldav1.WatchClusterResponse{Event: &keldav1.WatchClusterResponse_State{State: part("a", true)}})
		if streams.Add(1) == 1 {
			return refusal(codes.Unavailable, ErrNotReady, 0).Err()
		}
		_ = s.Send(&keldav1.WatchClusterResponse{Event: &keldav1.WatchClusterResponse_State{State: part("b", false)}})
		_ = s.Send(&keldav1.WatchClusterResponse{Event: &keldav1.WatchClusterResponse_Heartbeat{}})
		_ = s.Send(&keldav1.WatchClusterResponse{Event: &keldav1.WatchClusterResponse_Change{Change: part("c", false)}})
		return hang(s.Context())
	}}).client(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var seen []string
	var last error
	for event, err := range client.Admin().WatchCluster(ctx) {
		if last = err; err == nil {
			seen = append(seen, fmt.Sprint(event.GetState().GetRemovedTopics(), event.GetChange().GetRemovedTopics(), updateOf(event).More))
		}
		if event.GetChange() != nil {
			cancel()
		}
	}
	equal(t, strings.Join(seen, ", "), "[a b] [] false, [] [c] false")
	is(t, last, context.Canceled)
	for range client.Admin().WatchCluster(t.Context()) {
		break
	}
}
