package kelda

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"
)

// stopGrace is the time that a member gets to leave. Close needs such a limit, since its caller may be a handler.
const stopGrace = 5 * time.Second

// Close cancels the contexts of all handlers, and gives the members 5 seconds to leave. Then it flushes and closes the producers,
// each within its delivery timeout, ends all calls and readers, and waits for the goroutines of the client.
//
// It fails if a record has failed, and no Wait, Flush or Close has returned that error; and with the error of a member that
// `go member.Run(ctx, handler)` has started.
//
// Go runs no code at the end of a program: one that ends without a flush or a close loses its buffered records.
func (c *Client) Close() error {
	grace, cancel := context.WithTimeout(context.Background(), c.grace)
	defer cancel()
	members := c.stopMembers()
	for _, r := range members {
		r.abort(closedError("client"))
	}
	c.awaitMembers(grace, members)
	defer c.disconnect()
	return errors.Join(c.closeProducers(context.Background()), c.takeUnseen())
}

// Shutdown is like [Client.Close], but lets running handlers finish, and has no other limit for them than ctx. When that ends, it
// gives up all handlers and records that are left, and fails if there were any. With a context that has ended, it does so at once.
func (c *Client) Shutdown(ctx context.Context) error {
	var late error
	if !c.awaitMembers(ctx, c.stopMembers()) {
		late = contextError(ctx)
	}
	defer c.disconnect()
	return errors.Join(c.closeProducers(ctx), c.takeUnseen(), late)
}

func (c *Client) takeUnseen() error {
	if err := c.unseen.Swap(nil); err != nil {
		return *err
	}
	return nil
}

// stopMembers comes first, because handlers may need producers.
func (c *Client) stopMembers() []*memberRun {
	members := c.members.close()
	for _, r := range members {
		r.stop(ending{closedError("client")})
	}
	return members
}

// awaitMembers reports whether all have ended before ctx.
func (c *Client) awaitMembers(ctx context.Context, members []*memberRun) bool {
	haveEnded := true
	for _, r := range members {
		select {
		case <-r.done:
		case <-ctx.Done():
		}
		if !isClosed(r.done) {
			r.logger.Warn("kelda: the client closes before its member has left, so records may come again")
			haveEnded = false
		}
	}
	return haveEnded
}

func (c *Client) closeProducers(ctx context.Context) error {
	producers := c.producers.close()
	errs := make([]error, len(producers))
	var closing sync.WaitGroup
	for i, p := range producers {
		closing.Go(func() { errs[i] = p.closeWithClient(ctx) })
	}
	closing.Wait()
	return errors.Join(errs...)
}

func (c *Client) disconnect() {
	c.mu.Lock()
	c.end(ending{closedError("client")})
	for _, n := range c.nodes.all {
		for _, conn := range n.connections {
			c.closeConnection(conn)
		}
		n.connections = nil
	}
	c.mu.Unlock()
	c.goroutines.Wait()
	c.warnings.flush()
}

// registry has the open members or producers of a client.
type registry[T comparable] struct {
	mu       sync.Mutex
	open     map[T]bool
	isClosed bool
}

// add reports false after close.
func (r *registry[T]) add(item T) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.isClosed {
		return false
	}
	if r.open == nil {
		r.open = map[T]bool{}
	}
	r.open[item] = true
	return true
}

func (r *registry[T]) remove(item T) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.open, item)
}

// close returns the open ones.
func (r *registry[T]) close() []T {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.isClosed = true
	return slices.Collect(maps.Keys(r.open))
}
