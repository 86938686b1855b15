package kelda

import (
	"sync/atomic"
	"testing"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

func TestAnIdleProducerObeysAnUpdateAndTheWelcomeOfItsNextStream(t *testing.T) {
	limits := func(bytes int32) *keldav1.Limits {
		return &keldav1.Limits{RecordBytesMax: bytes, BatchBytesMax: bytes, BatchRecordsMax: 1}
	}
	for _, isCut := range []bool{false, true} {
		var streams atomic.Int32
		client := (&broker{produce: func(s keldav1.ProduceService_ProduceStreamServer) error {
			hello := must(s.Recv()).GetHello()
			equal(t, hello.WideWindow, true)
			welcome, isFirst := &keldav1.ProduceWelcome{Window: 1, PartitionCount: 1, Limits: limits(10)}, streams.Add(1) == 1
			if !isFirst {
				welcome.PartitionCount, welcome.Limits = 3, limits(1000)
			}
			_ = s.Send(&keldav1.ProduceStreamResponse{Message: &keldav1.ProduceStreamResponse_Welcome{Welcome: welcome}})
			if isFirst && isCut {
				return errCut
			} else if isFirst && hello.WithUpdates {
				update := &keldav1.ProduceUpdate{PartitionCount: 3, Limits: limits(1000)}
				_ = s.Send(&keldav1.ProduceStreamResponse{Message: &keldav1.ProduceStreamResponse_Update{Update: update}})
			}
			return hang(s.Context())
		}}).client(t)
		p := must(client.NewProducer(t.Context(), "t"))
		var delivery Delivery
		until(t, func() bool {
			delivery, _ = p.Send(t.Context(), Record{Key: []byte("otto"), Value: make([]byte, 100)})
			return delivery.batch != nil
		})
		equal(t, delivery.batch.partition, 2)
	}
}
