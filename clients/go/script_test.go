package kelda

import (
	"context"
	"fmt"
	"io"
	"log"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

const patience = time.Minute

var errCut = status.Error(codes.Unavailable, "cut")

// subscription is the broker's side of a member's stream, which a test plays step by step.
type subscription struct {
	keldav1.ConsumeService_SubscribeServer
	hello *keldav1.SubscribeHello
	end   chan error
}

func subscriptions(t *testing.T, options ...ClientOption) (*Client, chan *subscription) {
	streams := make(chan *subscription, 100)
	return (&broker{subscribe: func(rpc keldav1.ConsumeService_SubscribeServer) error {
		first, err := rpc.Recv()
		if err != nil {
			return err
		}
		s := &subscription{rpc, first.GetHello(), make(chan error, 1)}
		streams <- s
		select {
		case err = <-s.end:
		case <-rpc.Context().Done():
		case <-time.After(patience):
		}
		return err
	}}).client(t, options...), streams
}

// welcome resumes the session if there is one. In LOG mode the member has partition 0 in epoch 7.
func (s *subscription) welcome() *subscription {
	welcome := &keldav1.SubscribeWelcome{
		ResumeToken: "token", Resumed: s.hello.ResumeToken != "", HeartbeatIntervalMs: 60_000, SilenceMsMax: 600_000,
	}
	_ = s.Send(&keldav1.SubscribeResponse{Event: &keldav1.SubscribeResponse_Welcome{Welcome: welcome}})
	if Mode(s.hello.Mode) == ModeLog {
		assign := &keldav1.SubscribeAssign{Partitions: []*keldav1.AssignedPartition{{Topic: "t", Epoch: 7}}}
		_ = s.Send(&keldav1.SubscribeResponse{Event: &keldav1.SubscribeResponse_Assign{Assign: assign}})
	}
	// The first message shows that the member has taken the welcome.
	must(s.Recv())
	return s
}

func (s *subscription) deliver(offsets ...int64) *subscription {
	records := &keldav1.GroupRecords{Topic: "t", Epoch: 7, LeaseId: uint64(offsets[0] + 1), LeaseLeftMs: 600_000}
	for _, offset := range offsets {
		records.Records = append(records.Records, &keldav1.ConsumedRecord{Offset: offset, LastCause: keldav1.RedeliveryCause_REDELIVERY_CAUSE_NACKED})
	}
	_ = s.Send(&keldav1.SubscribeResponse{Event: &keldav1.SubscribeResponse_Records{Records: records}})
	return s
}

// next answers and describes the member's next message, other than credit and heartbeats.
func (s *subscription) next() string {
	confirm := func(id uint64) {
		_ = s.Send(&keldav1.SubscribeResponse{Event: &keldav1.SubscribeResponse_Confirm{Confirm: &keldav1.SubscribeConfirm{CorrelationId: id}}})
	}
	for {
		switch request, err := s.Recv(); {
		case err == io.EOF:
			s.end <- nil
			return "left"
		case err != nil:
			return "cancelled"
		case request.GetRevokeDone() != nil:
			return "revoked"
		case request.GetCommit() != nil:
			confirm(request.GetCommit().CorrelationId)
			return fmt.Sprint("commit ", request.GetCommit().Offsets[0].Offset)
		case request.GetSettle() != nil:
			confirm(request.GetSettle().CorrelationId)
			it := request.GetSettle().Settlements[0]
			text := strings.TrimPrefix(it.Action.String(), "SETTLE_ACTION_")
			if it.BatchFailed != nil {
				text += fmt.Sprint(" batch=", *it.BatchFailed)
			}
			if it.DurationMs != nil {
				text += fmt.Sprint(" ms=", *it.DurationMs)
			}
			return text
		}
	}
}

func background(f func() error) chan error {
	result := make(chan error, 1)
	go func() { result <- f() }()
	return result
}

func runMember(t *testing.T, client *Client, mode Mode, handler Handler, options ...MemberOption) (stop func(), result chan error) {
	ctx, stop := context.WithCancel(t.Context())
	return stop, background(func() error { return client.NewMember("g", []string{"t"}, mode, options...).Run(ctx, handler) })
}

func succeed(context.Context, ConsumedRecord) error { return nil }

func await[T any](t *testing.T, values chan T) (value T) {
	t.Helper()
	select {
	case value = <-values:
	case <-time.After(patience):
		t.Fatal("nothing came")
	}
	return value
}

func until(t *testing.T, isTrue func() bool) {
	t.Helper()
	for start := time.Now(); !isTrue(); time.Sleep(time.Millisecond) {
		if time.Since(start) > patience {
			t.Fatal("the condition did not come true")
		}
	}
}

// defaultLog has the lines that a program without a logger prints.
type defaultLog struct {
	mu   sync.Mutex
	text string
}

func captureLog(t *testing.T) *defaultLog {
	captured, before := &defaultLog{}, log.Writer()
	log.SetOutput(captured)
	t.Cleanup(func() { log.SetOutput(before) })
	return captured
}

func (l *defaultLog) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.text += string(line)
	return len(line), nil
}

func (l *defaultLog) count(part string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.text, part)
}
