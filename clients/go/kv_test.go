package kelda

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"testing"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// keyStore has only the empty key.
type keyStore struct {
	keldav1.UnimplementedTableServiceServer
	// outcomes has the errors of the next puts, and puts gets their requests.
	outcomes chan error
	puts     chan *keldav1.PutKeyRequest
}

func keysWith(t *testing.T, outcomes ...error) (KV, chan *keldav1.PutKeyRequest) {
	store := &keyStore{outcomes: make(chan error, len(outcomes)), puts: make(chan *keldav1.PutKeyRequest, 100)}
	for _, err := range outcomes {
		store.outcomes <- err
	}
	close(store.outcomes)
	return (&broker{tables: store}).client(t).KV("t"), store.puts
}

func (s *keyStore) PutKey(_ context.Context, request *keldav1.PutKeyRequest) (*keldav1.PutKeyResponse, error) {
	s.puts <- request
	return &keldav1.PutKeyResponse{Revision: proto.Int64(3)}, <-s.outcomes
}

func (*keyStore) GetKey(_ context.Context, request *keldav1.GetKeyRequest) (*keldav1.GetKeyResponse, error) {
	if request.Key == nil || len(request.Key) > 0 {
		return nil, refusal(codes.NotFound, ErrKeyNotFound, 0).Err()
	}
	return &keldav1.GetKeyResponse{Entry: &keldav1.KeyEntry{Value: []byte{}}}, nil
}

func (*keyStore) ListKeys(_ context.Context, request *keldav1.ListKeysRequest) (*keldav1.ListKeysResponse, error) {
	switch fmt.Sprint(request.PageToken, request.GetTopicId()) {
	case "0":
		return &keldav1.ListKeysResponse{NextPageToken: "a", TopicId: 7}, nil
	case "a7":
		return &keldav1.ListKeysResponse{Entries: []*keldav1.KeyEntry{{}}, NextPageToken: "b", TopicId: 7}, nil
	}
	return nil, refusal(codes.FailedPrecondition, ErrTopicReplaced, 0).Err()
}

func (*keyStore) WatchKeys(request *keldav1.WatchKeysRequest, s keldav1.TableService_WatchKeysServer) error {
	revision := int64(len(request.ResumeToken))
	if revision == 3 {
		return refusal(codes.OutOfRange, ErrDeletionsMissed, 0).Err()
	}
	entries := []*keldav1.KeyEntry{{Revision: &revision}}
	_ = s.Send(&keldav1.WatchKeysResponse{Entries: entries, Current: revision > 0, ResumeToken: request.ResumeToken + "x"})
	return errCut
}

func drain[T any](all iter.Seq2[T, error]) (items []T, _ error) {
	for item, err := range all {
		if err != nil {
			return items, err
		}
		items = append(items, item)
	}
	return items, nil
}

func TestAnAbsentKeyIsNoErrorAndAnEmptyOneIsAKey(t *testing.T) {
	kv, _ := keysWith(t)
	entry, found, err := kv.Get(t.Context(), "")
	equal(t, must(found, err) && entry.Key != nil && entry.Value != nil, true)
	_, found, err = kv.Get(t.Context(), "other")
	equal(t, must(found, err), false)
}

func TestARetryKeepsItsSequenceAndTheNextWriteRaisesIt(t *testing.T) {
	kv, puts := keysWith(t, errCut, refusal(codes.Aborted, ErrRevisionMismatch, 0).Err())
	is(t, errorOf(kv.Put(t.Context(), "k", nil, IfRevision(0))), ErrRevisionMismatch)
	equal(t, must(kv.Put(t.Context(), "k", nil, WithTTL(1))), 3)
	first, repeat, next := <-puts, <-puts, <-puts
	equal(t, first.Condition != nil && proto.Equal(first, repeat), true)
	equal(t, proto.Equal(next.Writer, &keldav1.KeyWriter{Id: first.Writer.Id, Sequence: 1}), true)
	equal(t, next.GetTtlMs(), 1)
}

func TestARefusedWriterIsReplacedOnlyIfNoAttemptCanBeStored(t *testing.T) {
	disowned := refusal(codes.PermissionDenied, ErrSessionNotOwned, 0).Err()
	kv, puts := keysWith(t, disowned, nil, errCut, disowned)
	must(kv.Put(t.Context(), "k", nil))
	first, second := <-puts, <-puts
	equal(t, first.Writer.Id == second.Writer.Id, false)
	unclear := errorOf(kv.Put(t.Context(), "k", nil))
	equal(t, status.Code(unclear), codes.Unavailable)
	equal(t, errors.Is(unclear, ErrSessionNotOwned), false)
	equal(t, kv.client.writers.take().Sequence, 0)
}

func TestAWriterIsLentOnceAndEndsWithItsLastSequence(t *testing.T) {
	var pool writerPool
	pool.give(&keldav1.KeyWriter{Id: "a", Sequence: math.MaxInt32 - 1})
	last := pool.take()
	equal(t, last.Id == "a" && pool.take().Id != "a", true)
	pool.give(last)
	equal(t, pool.take().Sequence, 0)
}

func TestAMismatchTellsRevisionZeroFromAnAbsentKey(t *testing.T) {
	for want, metadata := range map[RevisionMismatch]map[string]string{{}: nil, {true, 0}: {"revision": "0"}, {true, 9}: {"revision": "9"}} {
		info := &errdetails.ErrorInfo{Domain: "kelda", Reason: string(ErrRevisionMismatch), Metadata: metadata}
		err := ErrorFromStatus(must(status.New(codes.Aborted, "").WithDetails(info)).Proto())
		var got *RevisionMismatch
		equal(t, errors.As(err, &got) && *got == want, true)
	}
}

func TestAWriteWithWrongOptionsIsNotSent(t *testing.T) {
	kv, puts := keysWith(t)
	for _, options := range [][]WriteOption{{nil}, {IfAbsent(), IfRevision(1)}, {IfRevision(-1)}, {WithTTL(0)}, {WithHeaders(Header{Key: "\xff"})}} {
		equal(t, status.Code(errorOf(kv.Put(t.Context(), "k", nil, options...))), codes.InvalidArgument)
	}
	for _, option := range []WriteOption{IfAbsent(), WithTTL(1), WithHeaders(Header{})} {
		equal(t, status.Code(errorOf(kv.Delete(t.Context(), "k", option))), codes.InvalidArgument)
	}
	equal(t, len(puts), 0)
}

func TestAPutDropsItsTraceIfTheRecordIsTooLargeWithIt(t *testing.T) {
	kv, puts := keysWith(t, refusal(codes.InvalidArgument, ErrRecordTooLarge, 0).Err())
	parent := Record{Headers: []Header{{"traceparent", fmt.Appendf(nil, "00-%032d-%016d-01", 1, 2)}}}
	must(kv.Put(parent.TraceContext(t.Context()), "k", nil, WithHeaders(Header{Key: "own"})))
	equal(t, (<-puts).Headers[1].Key, "traceparent")
	equal(t, len((<-puts).Headers), 1)
}

func TestAListGoesOnAfterAnEmptyPageAndStaysWithItsTopic(t *testing.T) {
	kv, _ := keysWith(t)
	entries, err := drain(kv.List(t.Context(), ""))
	equal(t, len(entries), 1)
	is(t, err, ErrTopicReplaced)
}

func TestAWatchResumesByTokenIsCurrentOnceAndReportsMissedDeletions(t *testing.T) {
	kv, _ := keysWith(t)
	events, err := drain(kv.Watch(t.Context(), ""))
	seen := ""
	for _, event := range events {
		seen += fmt.Sprint(event.Revision, event.Current, ",")
	}
	equal(t, seen, "0 false,1 false,0 true,2 false,")
	is(t, err, ErrDeletionsMissed)
}

func TestATopicThatRequiresKeysTakesAnEmptyOne(t *testing.T) {
	limits := &keldav1.Limits{RequiresKeys: true}
	is(t, checkRecord(&Record{}, 0, limits).orNil(), ErrKeyRequired)
	equal(t, checkRecord(&Record{Key: []byte{}}, 0, limits), nil)
}

func TestAnOlderBrokerThatIgnoresCompactionIsReported(t *testing.T) {
	admin := (&broker{create: func(*keldav1.CreateTopicRequest) (*keldav1.CreateTopicResponse, error) {
		return &keldav1.CreateTopicResponse{}, nil
	}}).client(t).Admin()
	request := &keldav1.CreateTopicRequest{Config: &keldav1.TopicConfig{Compact: proto.Bool(true)}}
	equal(t, status.Code(errorOf(admin.CreateTopic(t.Context(), request))), codes.Unimplemented)
}
