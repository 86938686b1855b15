package kelda

import (
	"fmt"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// appendStream is the broker's side of a producer's stream, which a test plays step by step.
type appendStream struct {
	keldav1.ProduceService_ProduceStreamServer
	hello *keldav1.ProduceHello
	end   chan error
}

// openProducer returns a producer of the topic 7 with three partitions, its first stream, and the later ones.
func openProducer(t *testing.T) (*Producer, *appendStream, chan *appendStream) {
	streams := make(chan *appendStream, 100)
	client := (&broker{produce: func(rpc keldav1.ProduceService_ProduceStreamServer) error {
		first, err := rpc.Recv()
		if err != nil {
			return err
		}
		s := &appendStream{rpc, first.GetHello(), make(chan error, 1)}
		streams <- s
		select {
		case err = <-s.end:
		case <-rpc.Context().Done():
		}
		return err
	}}).client(t)
	first := make(chan *appendStream, 1)
	go func() { first <- (<-streams).welcome(7, 3) }()
	return must(client.NewProducer(t.Context(), "t")), <-first, streams
}

func (s *appendStream) welcome(topicID uint64, partitions int32) *appendStream {
	limits := &keldav1.Limits{RecordBytesMax: 1000, BatchBytesMax: 10_000, BatchRecordsMax: 100}
	welcome := &keldav1.ProduceWelcome{Window: 8, PartitionCount: partitions, TopicId: topicID, Limits: limits}
	_ = s.Send(&keldav1.ProduceStreamResponse{Message: &keldav1.ProduceStreamResponse_Welcome{Welcome: welcome}})
	return s
}

// answer acks the next append, with the error if there is one. It returns its epoch, partition and sequence.
func (s *appendStream) answer(refused *status.Status) string {
	a := must(s.Recv()).GetAppend()
	ack := stored(a.CorrelationId, a.GetPartition(), a.GetBatch().RecordCount, 0)
	if refused != nil {
		ack.Result = &keldav1.ProduceAck_Error{Error: refused.Proto()}
	}
	_ = s.Send(&keldav1.ProduceStreamResponse{Message: &keldav1.ProduceStreamResponse_Ack{Ack: ack}})
	return fmt.Sprint(s.hello.SessionEpoch, a.GetPartition(), a.Sequence)
}

// produceKeyed sends to the last of three partitions.
func produceKeyed(t *testing.T, p *Producer) chan error {
	return background(func() error { return errorOf(p.Produce(t.Context(), Record{Key: []byte("otto")})) })
}

func TestEachSendAfterARefusalTriesAgain(t *testing.T) {
	log := captureLog(t)
	p, first, streams := openProducer(t)
	must(p.Send(t.Context(), Record{}))
	first.end <- refusal(codes.PermissionDenied, ErrPermissionDenied, 0).Err()
	is(t, p.Flush(t.Context()), ErrPermissionDenied)
	equal(t, log.count("the producer is refused, and its next send tries again topic=t"), 1)

	result := produceKeyed(t, p)
	await(t, streams).end <- refusal(codes.Unauthenticated, ErrCredentialsRevoked, 0).Err()
	is(t, await(t, result), ErrCredentialsRevoked)

	result = produceKeyed(t, p)
	third := await(t, streams).welcome(7, 3)
	equal(t, third.hello.SessionId, first.hello.SessionId)
	equal(t, third.answer(nil), "1 2 0")
	is(t, await(t, result), nil)
	is(t, p.Close(t.Context()), nil)
}

func TestOnlyRecordsAfterTheRefusalGoToANewTopicOfTheSameName(t *testing.T) {
	p, first, streams := openProducer(t)
	result := produceKeyed(t, p)
	first.answer(refusal(codes.FailedPrecondition, ErrTopicReplaced, 0))
	is(t, await(t, result), ErrTopicReplaced)

	result = produceKeyed(t, p)
	second := await(t, streams).welcome(8, 1)
	equal(t, second.hello.TopicId, nil)
	equal(t, second.answer(nil), "1 0 0")
	is(t, await(t, result), nil)
	second.end <- errCut
	equal(t, await(t, streams).hello.GetTopicId(), 8)
}

func TestAnOutageAfterARefusalBuffersRecordsForTheOldTopic(t *testing.T) {
	p, first, streams := openProducer(t)
	first.end <- refusal(codes.PermissionDenied, ErrPermissionDenied, 0).Err()
	until(t, func() bool { return p.refusal.Load() != nil })
	result := produceKeyed(t, p)
	await(t, streams).end <- errCut
	third := await(t, streams).welcome(7, 3)
	equal(t, third.hello.GetTopicId(), 7)
	third.answer(nil)
	is(t, await(t, result), nil)
}

func TestACloseEndsASendThatWaitsForItsAttempt(t *testing.T) {
	p, first, streams := openProducer(t)
	first.end <- refusal(codes.PermissionDenied, ErrPermissionDenied, 0).Err()
	until(t, func() bool { return p.refusal.Load() != nil })
	result := produceKeyed(t, p)
	await(t, streams)
	is(t, p.Close(t.Context()), nil)
	is(t, await(t, result), ErrClosed)
	is(t, await(t, produceKeyed(t, p)), ErrClosed)
}

func TestARecordMovesToANewSessionIfTheOldOneHasAnotherOwner(t *testing.T) {
	p, first, streams := openProducer(t)
	result := produceKeyed(t, p)
	first.answer(refusal(codes.PermissionDenied, ErrSessionNotOwned, 0))
	second := await(t, streams).welcome(7, 3)
	equal(t, second.hello.SessionId == first.hello.SessionId, false)
	equal(t, second.answer(nil), "1 2 0")
	is(t, await(t, result), nil)
}

func TestARecordThatMayBeStoredDoesNotMoveToANewSession(t *testing.T) {
	p, first, streams := openProducer(t)
	result := produceKeyed(t, p)
	must(first.Recv())
	first.end <- errCut
	await(t, streams).welcome(7, 3).answer(refusal(codes.PermissionDenied, ErrSessionNotOwned, 0))
	is(t, await(t, result), ErrSessionNotOwned)
}
