package kelda

import (
	"context"
	"iter"

	"google.golang.org/protobuf/proto"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// WatchCluster yields the state of the cluster, and then each change. It joins the parts of each, and leaves heartbeats out.
// When its stream breaks, it opens another and yields the whole state again, which replaces all before it.
//
// It ends with an error: that of ctx, a final one, or the last failure if it gets no first stream within the client's timeout.
// Later it waits for a node however long that takes, unless the client has [WithTimeout].
func (a Admin) WatchCluster(ctx context.Context) iter.Seq2[*keldav1.WatchClusterResponse, error] {
	return func(yield func(*keldav1.WatchClusterResponse, error) bool) {
		w := &watch{resumption: a.client.newResumption(true, "the watch of the cluster", a.client.servers)}
		err := w.client.retry(ctx, w.open)
		for err == nil {
			if err = w.serve(ctx, yield); err == nil {
				return
			}
			err = w.resume(ctx, err, w.open)
		}
		yield(nil, err)
	}
}

// watch reads one stream after another for [Admin.WatchCluster].
type watch struct {
	resumption

	// Of the present stream.
	route *route
	rpc   keldav1.ClusterService_WatchClusterClient
	first *keldav1.WatchClusterResponse
}

// open makes one attempt to open a stream.
func (w *watch) open(ctx context.Context) (failure *Error) {
	w.route, failure = w.client.openStream(ctx, mainLane, func(r *route) (err error) {
		request := &keldav1.WatchClusterRequest{HeartbeatIntervalMs: int32(heartbeatInterval.Milliseconds())}
		if w.rpc, err = keldav1.NewClusterServiceClient(r.conn).WatchCluster(r.ctx, request); err == nil {
			w.first, err = w.rpc.Recv()
		}
		return err
	})
	return failure
}

// serve reads the present stream until it fails. It returns nil if the program wants no more.
func (w *watch) serve(ctx context.Context, yield func(*keldav1.WatchClusterResponse, error) bool) *Error {
	r := w.route
	defer r.cancel(nil)
	defer context.AfterFunc(ctx, func() { r.cancel(ending{contextError(ctx)}) })()
	whole := &keldav1.WatchClusterResponse{}
	for message := w.first; ; {
		if part := updateOf(message); part != nil {
			proto.Merge(whole, message)
			if updateOf(whole).More = part.More; !part.More {
				if !yield(whole, nil) {
					return nil
				}
				whole = &keldav1.WatchClusterResponse{}
			}
		}
		stop := r.limitSilence(silentHeartbeatsMax * heartbeatInterval)
		var err error
		message, err = w.rpc.Recv()
		stop()
		if err != nil {
			return r.explain(err)
		}
		if message.GetState() == nil {
			// Every stream starts with the state, so that is no progress.
			w.succeed()
		}
	}
}

func updateOf(message *keldav1.WatchClusterResponse) *keldav1.ClusterUpdate {
	if state := message.GetState(); state != nil {
		return state
	}
	return message.GetChange()
}
