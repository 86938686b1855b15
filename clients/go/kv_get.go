package kelda

import (
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

const (
	// shareFromCalls is the number of a topic's calls under way from which further gets share one.
	shareFromCalls    = 4
	sharedKeysMax     = 64
	sharedKeyBytesMax = 1024
	// shareLinger is the longest that a batch waits for one of those calls to end.
	shareLinger = 2 * time.Millisecond
	// sharePatience is the longest that the keys of others can delay a get.
	sharePatience = 250 * time.Millisecond
	// sharePause is how long gets stay apart after the last one that a batch has left unanswered.
	sharePause = time.Second
)

// Get returns the newest record of a key, and whether the key is present.
//
// Under load, the gets of a topic share calls. If such a call fails or takes 250 ms, each get makes its own. So does a get whose
// context has outgoing gRPC metadata, or less than half a second left.
func (kv KV) Get(ctx context.Context, key string) (entry Entry, found bool, err error) {
	get := kv.getAlone
	if kv.mayShare(ctx, key) {
		get = kv.getShared
	}
	message, err := get(ctx, key)
	if message == nil {
		return Entry{}, false, err
	}
	return entryFromProto(message), true, nil
}

func (kv KV) mayShare(ctx context.Context, key string) bool {
	left := kv.client.timeout
	if deadline, ok := ctx.Deadline(); ok {
		left = min(left, time.Until(deadline))
	}
	// It may have a trace or a token.
	_, hasMetadata := metadata.FromOutgoingContext(ctx)
	return !hasMetadata && left >= 2*sharePatience && len(key) <= sharedKeyBytesMax && ctx.Err() == nil
}

// getAlone returns nil for an absent key.
func (kv KV) getAlone(ctx context.Context, key string) (*keldav1.KeyEntry, error) {
	request := &keldav1.GetKeyRequest{Topic: kv.topic, Key: []byte(key)}
	response, err := call[keldav1.GetKeyResponse](ctx, kv.client, keldav1.TableService_GetKey_FullMethodName, request, true)
	switch {
	case errors.Is(err, ErrKeyNotFound):
		return nil, nil
	case err == nil && response.GetEntry() == nil:
		return nil, protocolError("the response to a get has no entry")
	}
	return response.GetEntry(), err
}

func (kv KV) getShared(ctx context.Context, key string) (*keldav1.KeyEntry, error) {
	s, started := &kv.client.gets, time.Now()
	topic, batch, index := s.join(kv, key)
	defer s.leave(kv, topic, batch)
	if batch == nil {
		return kv.getAlone(ctx, key)
	}
	select {
	case <-batch.done:
	case <-ctx.Done():
		return nil, contextError(ctx)
	}
	if index < len(batch.results) {
		return batch.results[index].GetEntry(), nil
	}
	s.addUnanswered(topic, 1)
	defer s.addUnanswered(topic, -1)
	if kv.client.hasOwnTimeout {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, started.Add(kv.client.timeout))
		defer cancel()
	}
	return kv.getAlone(ctx, key)
}

// getSharer gathers concurrent gets into batches. Its mutex also guards its topics and their batches.
type getSharer struct {
	mu sync.Mutex
	// topics has only those with a get under way.
	topics map[string]*topicGets
}

type topicGets struct {
	gets, calls int
	// open has not been sent. A get that joined a sent batch could miss a write that was acknowledged before it.
	open *getBatch
	// unanswered counts the gets that go on alone after a batch. Their trouble, such as a missing leader, would delay the next, too.
	unanswered  int
	pausedUntil time.Time
}

type getBatch struct {
	keys    [][]byte
	waiters int
	cancel  context.CancelFunc
	// The keys are final once sealed is closed, and the results once done is.
	sealed, done chan struct{}
	results      []*keldav1.KeyResult
}

// join returns no batch if the get shall make its own call.
func (s *getSharer) join(kv KV, key string) (topic *topicGets, batch *getBatch, index int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if topic = s.topics[kv.topic]; topic == nil {
		topic = &topicGets{}
		s.topics[kv.topic] = topic
	}
	topic.gets++
	if topic.open == nil && topic.calls >= shareFromCalls && topic.unanswered == 0 && time.Now().After(topic.pausedUntil) {
		topic.open = s.start(kv, topic)
	}
	if batch = topic.open; batch == nil {
		topic.calls++
		return topic, nil, 0
	}
	batch.waiters++
	if batch.keys = append(batch.keys, []byte(key)); len(batch.keys) == sharedKeysMax {
		topic.seal(batch)
	}
	return topic, batch, len(batch.keys) - 1
}

func (s *getSharer) leave(kv KV, topic *topicGets, batch *getBatch) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if batch == nil {
		topic.endCall()
	} else if batch.waiters--; batch.waiters == 0 {
		batch.cancel()
		topic.seal(batch)
	}
	if topic.gets--; topic.gets == 0 {
		delete(s.topics, kv.topic)
	}
}

func (s *getSharer) addUnanswered(topic *topicGets, change int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	topic.unanswered += change
	topic.pausedUntil = time.Now().Add(sharePause)
}

// start returns nil if the client is closed.
func (s *getSharer) start(kv KV, topic *topicGets) *getBatch {
	ctx, cancel := context.WithCancel(kv.client.life)
	batch := &getBatch{cancel: cancel, sealed: make(chan struct{}), done: make(chan struct{})}
	if !kv.client.spawn(func() { s.send(ctx, kv, topic, batch) }) {
		return nil
	}
	return batch
}

func (s *getSharer) send(ctx context.Context, kv KV, topic *topicGets, batch *getBatch) {
	// A deadline would blame the node.
	defer time.AfterFunc(sharePatience, batch.cancel).Stop()
	select {
	case <-batch.sealed:
	case <-time.After(shareLinger):
		s.mu.Lock()
		topic.seal(batch)
		s.mu.Unlock()
	}
	request := &keldav1.BatchGetKeysRequest{Topic: kv.topic, Keys: batch.keys}
	// The error may be that of one key. Each get finds out its own.
	response, _ := call[keldav1.BatchGetKeysResponse](ctx, kv.client, keldav1.TableService_BatchGetKeys_FullMethodName, request, true)
	batch.results = response.GetResults()
	s.mu.Lock()
	topic.endCall()
	s.mu.Unlock()
	close(batch.done)
}

// seal lets the batch be sent, unless that has happened.
func (t *topicGets) seal(batch *getBatch) {
	if t.open == batch {
		t.open = nil
		t.calls++
		close(batch.sealed)
	}
}

func (t *topicGets) endCall() {
	if t.calls--; t.calls < shareFromCalls && t.open != nil {
		t.seal(t.open)
	}
}
