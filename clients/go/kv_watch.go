package kelda

import (
	"context"
	"iter"
	"log/slog"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// keyHeartbeatInterval is that of WatchKeys, which the contract fixes.
const keyHeartbeatInterval = 5 * time.Second

// KeyEvent is a value, a deletion, or the mark that a watch is current.
type KeyEvent struct {
	Entry
	// Current is set for one event of a watch, which has no entry. All that was written before the watch began has come before it.
	Current bool
}

// Watch yields the value of a key if it is present, an event with Current, and then each change. A watch that falls behind may get
// only the newest change. It begins with the loop, and resumes by itself, like a [Reader] with [WithFollow].
//
// It ends with an error: that of ctx, or a final one. After [ErrDeletionsMissed], discard all entries and watch again.
func (kv KV) Watch(ctx context.Context, key string) iter.Seq2[KeyEvent, error] {
	return kv.watch(ctx, &keldav1.WatchKeysRequest{Topic: kv.topic, Keys: &keldav1.WatchKeysRequest_Key{Key: []byte(key)}})
}

// WatchPrefix is like [KV.Watch], for all keys that start with prefix. The entries of each key come in order.
func (kv KV) WatchPrefix(ctx context.Context, prefix string) iter.Seq2[KeyEvent, error] {
	return kv.watch(ctx, &keldav1.WatchKeysRequest{Topic: kv.topic, Keys: &keldav1.WatchKeysRequest_Prefix{Prefix: []byte(prefix)}})
}

func (kv KV) watch(ctx context.Context, request *keldav1.WatchKeysRequest) iter.Seq2[KeyEvent, error] {
	return func(yield func(KeyEvent, error) bool) {
		w := &keyWatch{
			resumption: kv.client.newResumption(true, "the watch of keys", slog.String("topic", kv.topic)),
			request:    proto.CloneOf(request),
		}
		err := w.client.retry(ctx, w.open)
		for err == nil {
			if err = w.serve(ctx, yield); err == nil {
				return
			}
			err = w.resume(ctx, w.outlast(err), func(ctx context.Context) *Error { return w.outlast(w.open(ctx)) })
		}
		yield(KeyEvent{}, err)
	}
}

// keyWatch reads one stream after another for [KV.Watch].
type keyWatch struct {
	resumption
	// request is that of the next stream.
	request    *keldav1.WatchKeysRequest
	wasCurrent bool

	// Of the present stream.
	route *route
	rpc   keldav1.TableService_WatchKeysClient
	first *keldav1.WatchKeysResponse
}

// open makes one attempt to open a stream.
func (w *keyWatch) open(ctx context.Context) (failure *Error) {
	w.route, failure = w.client.openStream(ctx, mainLane, func(r *route) (err error) {
		if w.rpc, err = keldav1.NewTableServiceClient(r.conn).WatchKeys(r.ctx, w.request); err == nil {
			w.first, err = w.rpc.Recv()
		}
		return err
	})
	return failure
}

// serve reads the present stream until it fails. It returns nil if the program wants no more.
func (w *keyWatch) serve(ctx context.Context, yield func(KeyEvent, error) bool) *Error {
	r := w.route
	defer r.cancel(nil)
	defer context.AfterFunc(ctx, func() { r.cancel(ending{contextError(ctx)}) })()
	for message := w.first; ; w.succeed() {
		if w.request.ResumeToken = message.GetResumeToken(); w.request.ResumeToken == "" {
			return protocolError("a message of a watch has no resume token")
		}
		for _, entry := range message.GetEntries() {
			if ctx.Err() != nil {
				return contextError(ctx)
			}
			if !yield(KeyEvent{Entry: entryFromProto(entry)}, nil) {
				return nil
			}
		}
		if message.GetCurrent() && !w.wasCurrent {
			if w.wasCurrent = true; !yield(KeyEvent{Current: true}, nil) {
				return nil
			}
		}
		stop := r.limitSilence(silentHeartbeatsMax * keyHeartbeatInterval)
		var err error
		message, err = w.rpc.Recv()
		stop()
		if err != nil {
			return r.explain(err)
		}
	}
}
