package kelda

import (
	"cmp"
	"context"
	"iter"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"
)

// Admin manages topics, consumer groups, quotas and nodes. It takes and returns the messages of the package keldav1, whose
// comments describe the fields and the errors.
//
// It retries a call within the client's timeout. A change that is not safe to repeat is repeated only if it surely had no
// effect; after the codes Unavailable and DeadlineExceeded, look whether it was made.
type Admin struct{ client *Client }

// Admin returns the admin of the cluster. It needs no closing.
func (c *Client) Admin() Admin { return Admin{c} }

// repeatable makes a call that does no harm if it takes effect twice.
func repeatable[Response any](ctx context.Context, a Admin, method string, request proto.Message) (*Response, error) {
	return call[Response](ctx, a.client, method, request, true)
}

// atMostOnce makes a call that is not repeated after an unknown outcome.
func atMostOnce[Response any](ctx context.Context, a Admin, method string, request proto.Message) (*Response, error) {
	return call[Response](ctx, a.client, method, request, false)
}

func call[Response any](ctx context.Context, c *Client, method string, request proto.Message, isRepeatable bool) (*Response, error) {
	response := new(Response)
	if _, err := c.invoke(ctx, method, request, response, isRepeatable); err != nil {
		return nil, err
	}
	return response, nil
}

// invoke also reports whether it has repeated an attempt that may have taken effect.
func (c *Client) invoke(
	ctx context.Context, method string, request proto.Message, response any, isRepeatable bool, options ...grpc.CallOption,
) (isInDoubt bool, _ *Error) {
	ageMax := probeAgeMax
	if !isRepeatable {
		// It has one chance, which must not go to a node that has just died.
		ageMax = 0
	}
	var unknown *Error
	err := c.retry(ctx, func(ctx context.Context) *Error {
		n, failure := c.nodes.pick(ctx, ageMax)
		if failure != nil {
			return failure
		}
		r, failure := c.newRoute(ctx, n, mainLane)
		if failure != nil {
			return failure
		}
		defer r.cancel(nil)
		r.uploadBytes.Store(int64(proto.Size(request)))
		r.join(ctx)
		if isRepeatable {
			defer r.doubt(doubtAfter)()
		}
		var reached peer.Peer
		var trailer metadata.MD
		err := r.conn.Invoke(r.announce(ctx), method, request, response, append(options, grpc.Peer(&reached), grpc.Trailer(&trailer))...)
		if err == nil {
			return nil
		}
		failure = r.explain(err)
		// Whatever its error, a produce may have written the shares of some partitions.
		isPartial := slices.Contains(trailer["grpc-retry-pushback-ms"], "-1")
		mayHaveEffect := reached.Addr != nil && (isPartial || !failure.hadNoEffect())
		if !isRepeatable && mayHaveEffect {
			unknown = failure
			return nil
		}
		isInDoubt = isInDoubt || mayHaveEffect && failure.Retryable
		return failure
	})
	return isInDoubt, cmp.Or(unknown, err)
}

// paged yields the items of all pages, or up to and including the first error. Page returns the cursor of the next page, or
// the zero value after the last.
func paged[Item any, Cursor comparable](page func(Cursor) ([]Item, Cursor, error)) iter.Seq2[Item, error] {
	return func(yield func(Item, error) bool) {
		var cursor, none Cursor
		for {
			items, next, err := page(cursor)
			if err == nil && next == cursor && next != none {
				err = protocolError("a page is followed by itself")
			}
			if err != nil {
				var zero Item
				yield(zero, err)
				return
			}
			for _, item := range items {
				if !yield(item, nil) {
					return
				}
			}
			if cursor = next; cursor == none {
				return
			}
		}
	}
}
