package kelda

import (
	"context"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// largeValue takes 2 s on a slowLink.
var largeValue = strings.Repeat("x", 400<<10)

// slowLink relays the connections to a broker at 200 KiB/s, and returns its own address.
func slowLink(t *testing.T, b *broker) []string {
	target, listener := b.start(t), must(net.Listen("tcp", "127.0.0.1:0"))
	var relays sync.WaitGroup
	relay := func(from, to net.Conn) {
		defer from.Close()
		defer to.Close()
		for buffer := make([]byte, 4<<10); t.Context().Err() == nil; {
			n, err := from.Read(buffer)
			if _, failure := to.Write(buffer[:n]); err != nil || failure != nil {
				return
			}
			time.Sleep(time.Duration(n) * time.Second / (200 << 10))
		}
	}
	relays.Go(func() {
		for near, err := listener.Accept(); err == nil; near, err = listener.Accept() {
			far := must(net.Dial("tcp", target))
			relays.Go(func() { relay(near, far) })
			relays.Go(func() { relay(far, near) })
		}
	})
	t.Cleanup(func() {
		listener.Close()
		relays.Wait()
	})
	return []string{listener.Addr().String()}
}

func consumeStarted(heartbeatMs int32) *keldav1.ConsumeResponse {
	started := &keldav1.ConsumeStarted{HeartbeatIntervalMs: heartbeatMs, Positions: []*keldav1.PartitionPosition{{EndOffset: 1}}}
	return &keldav1.ConsumeResponse{Event: &keldav1.ConsumeResponse_Started{Started: started}}
}

func largeRecords() []*keldav1.ConsumedRecord {
	return []*keldav1.ConsumedRecord{{Record: &keldav1.LogRecord{Value: []byte(largeValue)}}}
}

func TestAReaderWaitsForAMessageThatOutlastsItsHeartbeats(t *testing.T) {
	t.Parallel()
	client := connect(t, slowLink(t, &broker{consume: func(_ *keldav1.ConsumeRequest, s keldav1.ConsumeService_ConsumeServer) error {
		_ = s.Send(consumeStarted(200))
		records := &keldav1.ConsumeRecords{Batches: []*keldav1.StoredBatch{{Batch: must(Pack([]Record{{Value: []byte(largeValue)}}, CompressionNone))}}, NextOffset: 1}
		_ = s.Send(&keldav1.ConsumeResponse{Event: &keldav1.ConsumeResponse_Records{Records: records}})
		return hang(s.Context())
	}}))
	ctx, cancel := context.WithTimeout(t.Context(), patience/2)
	defer cancel()
	reader := must(client.NewReader(ctx, "t"))
	defer reader.Close()
	record, err := reader.Next(ctx)
	is(t, err, nil)
	equal(t, len(record.Value), len(largeValue))
}

func TestAReaderAsksForLessAfterAStreamHasBrokenWithinItsFirstMessage(t *testing.T) {
	t.Parallel()
	sizes := make(chan int32, 100)
	client := (&broker{consume: func(request *keldav1.ConsumeRequest, s keldav1.ConsumeService_ConsumeServer) error {
		sizes <- request.GetMessageBytesMax()
		started := consumeStarted(60_000)
		// Large bytes without records stand for the part of a message.
		started.ProtoReflect().SetUnknown(append([]byte{0xfa, 0x7f, 0x80, 0x80, 1}, make([]byte, 1<<14)...))
		_ = s.Send(started)
		if request.GetMessageBytesMax() == 0 {
			return errCut
		}
		return hang(s.Context())
	}}).client(t)
	defer must(client.NewReader(t.Context(), "t")).Close()
	equal(t, await(t, sizes), 0)
	equal(t, await(t, sizes), 64<<10)
}

func TestAMemberWaitsForAMessageThatOutlastsItsSilence(t *testing.T) {
	t.Parallel()
	client := connect(t, slowLink(t, &broker{subscribe: func(s keldav1.ConsumeService_SubscribeServer) error {
		welcome := &keldav1.SubscribeWelcome{HeartbeatIntervalMs: 200, SilenceMsMax: 600}
		_ = s.Send(&keldav1.SubscribeResponse{Event: &keldav1.SubscribeResponse_Welcome{Welcome: welcome}})
		records := &keldav1.GroupRecords{Topic: "t", LeaseId: 1, LeaseLeftMs: 600_000, Records: largeRecords()}
		_ = s.Send(&keldav1.SubscribeResponse{Event: &keldav1.SubscribeResponse_Records{Records: records}})
		return hang(s.Context())
	}}))
	client.grace = 0
	sizes := make(chan int, 100)
	runMember(t, client, ModeQueue, func(_ context.Context, record ConsumedRecord) error {
		sizes <- len(record.Value)
		return nil
	})
	equal(t, await(t, sizes), len(largeValue))
}

func TestOnlyTheDefaultTimeoutSparesACallThatMoves(t *testing.T) {
	t.Parallel()
	addresses := slowLink(t, &broker{})
	// The broker echoes the prefix, so both directions outlast the timeout.
	echo := func(client *Client) error {
		_, err := call[keldav1.ListTopicsResponse](t.Context(), client, keldav1.TopicService_ListTopics_FullMethodName,
			&keldav1.ListTopicsRequest{Prefix: largeValue}, false)
		return err
	}
	client := connect(t, addresses)
	client.timeout = 1500 * time.Millisecond
	is(t, echo(client), nil)
	is(t, echo(connect(t, addresses, WithTimeout(client.timeout))), context.DeadlineExceeded)
}

func TestTheDefaultTimeoutEndsACallThatDoesNotMove(t *testing.T) {
	t.Parallel()
	client := (&broker{call: func(context.Context) error { return hang(t.Context()) }}).client(t)
	client.timeout = 100 * time.Millisecond
	_, err := client.Admin().GetTopic(t.Context(), "t")
	equal(t, status.Code(err), codes.DeadlineExceeded)
}
