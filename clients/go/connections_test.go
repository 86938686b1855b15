package kelda

import (
	"context"
	"testing"

	"google.golang.org/grpc"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

func TestStreamsBeyondTheLimitOfAConnectionBreakNoOther(t *testing.T) {
	b := consuming(func(request *keldav1.ConsumeRequest) []*keldav1.ConsumeResponse {
		// A resumed stream has the id.
		equal(t, request.TopicId, nil)
		return []*keldav1.ConsumeResponse{started(0, 0, 600_000)}
	})
	client := connect(t, []string{b.start(t, grpc.MaxConcurrentStreams(128))})
	for range 129 {
		must(client.NewReader(t.Context(), "t", WithFollow()))
	}
}

func TestCallsShareAConnectionAndProducersAnother(t *testing.T) {
	client := neverAcking().withTopic(nil).client(t)
	for range routesMax + 1 {
		must(client.Admin().GetTopic(t.Context(), "t"))
		is(t, must(client.NewProducer(t.Context(), "t")).Close(t.Context()), nil)
	}
	client.mu.Lock()
	defer client.mu.Unlock()
	equal(t, len(client.nodes.all[0].connections), 2)
}

func TestASilentStreamRetiresItsConnectionAndLetsACallOnItEnd(t *testing.T) {
	var client *Client
	var silent *route
	client = (&broker{call: func(context.Context) error {
		silent.explain(silenceError(0))
		silent.cancel(nil)
		return nil
	}}).client(t)
	n := client.nodes.all[0]
	silent, _ = client.newRoute(t.Context(), n, mainLane)
	is(t, client.Admin().DeleteTopic(t.Context(), "t"), nil)
	equal(t, len(n.connections), 0)
}
