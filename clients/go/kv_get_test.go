package kelda

import (
	"context"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// echoStore has each key as its value, with a revision that each read raises.
type echoStore struct {
	keldav1.UnimplementedTableServiceServer
	revision, stuck, batches, batchedKeys atomic.Int64
}

func (s *echoStore) GetKey(ctx context.Context, request *keldav1.GetKeyRequest) (*keldav1.GetKeyResponse, error) {
	switch string(request.Key) {
	case "stuck":
		s.stuck.Add(1)
		defer s.stuck.Add(-1)
		<-ctx.Done()
		return nil, ctx.Err()
	case "bad":
		return nil, refusal(codes.InvalidArgument, ErrInvalidField, 0).Err()
	case "absent":
		return nil, refusal(codes.NotFound, ErrKeyNotFound, 0).Err()
	}
	return &keldav1.GetKeyResponse{Entry: &keldav1.KeyEntry{Value: request.Key, Revision: proto.Int64(s.revision.Add(1))}}, nil
}

func (s *echoStore) BatchGetKeys(ctx context.Context, request *keldav1.BatchGetKeysRequest) (*keldav1.BatchGetKeysResponse, error) {
	s.batches.Add(1)
	s.batchedKeys.Add(int64(len(request.Keys)))
	response := &keldav1.BatchGetKeysResponse{}
	for i, key := range request.Keys {
		found, err := s.GetKey(ctx, &keldav1.GetKeyRequest{Key: key})
		if err != nil && string(key) != "absent" {
			if i == 0 {
				return nil, err
			}
			break
		}
		response.Results = append(response.Results, &keldav1.KeyResult{Entry: found.GetEntry()})
	}
	return response, nil
}

func startGet(ctx context.Context, kv KV, key string) chan error {
	return background(func() error {
		_, _, err := kv.Get(ctx, key)
		return err
	})
}

// busyKeys has so many calls under way that the next get shares one.
func busyKeys(t *testing.T) (KV, *echoStore) {
	store := &echoStore{}
	kv := (&broker{tables: store}).client(t).KV("t")
	for range shareFromCalls {
		startGet(t.Context(), kv, "stuck")
	}
	until(t, func() bool { return store.stuck.Load() == shareFromCalls })
	equal(t, store.batches.Load(), 0)
	return kv, store
}

func checkGets(t *testing.T, kv KV, store *echoStore) {
	var callers sync.WaitGroup
	for caller := range 100 {
		callers.Go(func() {
			for _, key := range []string{strconv.Itoa(caller), "absent", "", "same", "same"} {
				before := store.revision.Load()
				entry, found, err := kv.Get(t.Context(), key)
				if err != nil || found != (key != "absent") || found && (string(entry.Value) != key || entry.Revision <= before) {
					t.Errorf("key %q after revision %d: %v, %v, %v", key, before, entry, found, err)
				}
			}
		})
	}
	callers.Wait()
}

func TestGetsShareCallsAndEachIsReadAfterItBegan(t *testing.T) {
	kv, store := busyKeys(t)
	checkGets(t, kv, store)
	equal(t, store.batchedKeys.Load() > store.batches.Load(), true)
}

func TestABadKeyFailsOnlyItsOwnGet(t *testing.T) {
	kv, store := busyKeys(t)
	bad := startGet(t.Context(), kv, "bad")
	checkGets(t, kv, store)
	is(t, await(t, bad), ErrInvalidField)
}

func TestAStuckKeyEndsTheSharing(t *testing.T) {
	kv, store := busyKeys(t)
	startGet(t.Context(), kv, "stuck")
	checkGets(t, kv, store)
	until(t, func() bool {
		before := store.batches.Load()
		return await(t, startGet(t.Context(), kv, "k")) == nil && store.batches.Load() == before
	})
}

func TestAGetWithMetadataLittleTimeOrALargeKeyIsNotShared(t *testing.T) {
	kv, store := busyKeys(t)
	hurried, cancel := context.WithTimeout(t.Context(), sharePatience)
	defer cancel()
	<-startGet(hurried, kv, "k")
	<-startGet(metadata.AppendToOutgoingContext(t.Context(), "traceparent", "x"), kv, "k")
	<-startGet(t.Context(), kv, strings.Repeat("k", sharedKeyBytesMax+1))
	equal(t, store.batches.Load(), 0)
}

func TestSharedGetsLeaveNothingAfterACancelOrAClose(t *testing.T) {
	kv, store := busyKeys(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancelled := startGet(ctx, kv, "stuck")
	until(t, func() bool { return store.stuck.Load() > shareFromCalls })
	cancel()
	is(t, await(t, cancelled), context.Canceled)
	until(t, func() bool { return store.stuck.Load() == shareFromCalls })

	closed := startGet(t.Context(), kv, "stuck")
	until(t, func() bool { return store.stuck.Load() > shareFromCalls })
	equal(t, kv.client.Close(), nil)
	is(t, await(t, closed), ErrClosed)
	until(t, func() bool {
		kv.client.gets.mu.Lock()
		defer kv.client.gets.mu.Unlock()
		return len(kv.client.gets.topics) == 0
	})
}
