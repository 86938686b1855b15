package kelda

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

const (
	// probeTimeout is the time in which a node must say whether it can serve.
	probeTimeout = 2 * time.Second
	// slowProbeTimeout replaces it after no node has answered, until one answers quickly: all of them may be slow.
	slowProbeTimeout = 8 * time.Second
	// probeInterval is the age at which a call renews a probe in the background. An idle client sends none.
	probeInterval = time.Second
	// probeAgeMax is the age from which a call waits for a new probe.
	probeAgeMax = 3 * time.Second
)

// node is one address, with the result of its last probe.
type node struct {
	address string
	// movedAt is the latest of its connections. Until slowUntil, its link counts as slow.
	movedAt, slowUntil instant
	// The client's mutex guards connections; that of nodes guards the rest.
	connections []*connection

	isProbing bool
	probedAt  time.Time
	isReady   bool
	// failure is set if it did not answer.
	failure *Error
}

func (n *node) isSlow() bool { return time.Now().Before(n.slowUntil.get()) }

// nodes chooses the node for each call. It asks all at the same time, so a dead or frozen one holds nobody up.
type nodes struct {
	client *Client
	all    []*node

	mu   sync.Mutex
	turn int
	// areSlow gives probes the slowProbeTimeout.
	areSlow bool
	// probed is closed and replaced after each probe.
	probed chan struct{}
}

// pick returns the next node that was ready at most ageMax ago. If there is none, it waits for the first that is. If none
// is, it returns one that answers, whose error will say more.
func (ns *nodes) pick(ctx context.Context, ageMax time.Duration) (*node, *Error) {
	if len(ns.all) == 1 {
		return ns.all[0], nil
	}
	start := time.Now()
	ns.mu.Lock()
	defer ns.mu.Unlock()
	isReady := func(n *node) bool { return n.isReady && start.Sub(n.probedAt) <= ageMax }
	ready := ns.next(isReady)
	for _, n := range ns.all {
		if ready == nil || start.Sub(n.probedAt) > probeInterval {
			ns.probe(n)
		}
	}
	for ; ready == nil; ready = ns.next(isReady) {
		if ns.next(func(n *node) bool { return n.probedAt.Before(start) }) != nil {
			if err := ns.awaitProbe(ctx); err != nil {
				return nil, err
			}
		} else if spare := ns.next(func(n *node) bool { return n.failure == nil }); spare != nil {
			return spare, nil
		} else {
			ns.areSlow = true
			return nil, ns.failure()
		}
	}
	return ready, nil
}

// failure returns the error for a pick in which no node has answered. The caller holds mu.
func (ns *nodes) failure() *Error {
	n := ns.all[ns.turn]
	if ns.next(func(n *node) bool { return !n.failure.isUntrusted() }) == nil {
		return ns.client.distrust(n, n.failure)
	}
	return newError(codes.Unavailable, "no node answers: %s: %s", n.address, n.failure.Message)
}

// next returns the next node in turn that matches, or nil.
func (ns *nodes) next(matches func(*node) bool) *node {
	for range ns.all {
		ns.turn = (ns.turn + 1) % len(ns.all)
		if n := ns.all[ns.turn]; matches(n) {
			return n
		}
	}
	return nil
}

// blame passes a node over until its next probe.
func (ns *nodes) blame(n *node) {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	n.isReady, n.probedAt = false, time.Now()
}

// isOutdone reports whether n does not say that it can serve, while another node does.
func (ns *nodes) isOutdone(ctx context.Context, n *node) bool {
	ns.mu.Lock()
	ns.probe(n)
	for n.isProbing && ns.awaitProbe(ctx) == nil {
	}
	isWell := n.isReady || n.isProbing
	ns.mu.Unlock()
	if isWell {
		return false
	}
	other, err := ns.pick(ctx, 0)
	ns.mu.Lock()
	defer ns.mu.Unlock()
	return err == nil && other != n && other.isReady
}

// awaitProbe releases mu until some probe has ended.
func (ns *nodes) awaitProbe(ctx context.Context) *Error {
	probed := ns.probed
	ns.mu.Unlock()
	defer ns.mu.Lock()
	select {
	case <-probed:
		return nil
	case <-ctx.Done():
		return contextError(ctx)
	case <-ns.client.life.Done():
		return contextError(ns.client.life)
	}
}

// probe starts to ask a node whether it can serve. The caller holds mu.
func (ns *nodes) probe(n *node) {
	if n.isProbing {
		return
	}
	start, timeout := time.Now(), probeTimeout
	if ns.areSlow {
		timeout = slowProbeTimeout
	}
	n.isProbing = ns.client.spawn(func() {
		isReady, failure := ns.ask(n, timeout)
		if failure != nil && failure.Code == codes.DeadlineExceeded && time.Since(n.movedAt.get()) < timeout {
			// The answer waits behind a transfer, so the node serves.
			isReady, failure = true, nil
		}
		ns.mu.Lock()
		defer ns.mu.Unlock()
		n.isProbing, n.probedAt, n.isReady, n.failure = false, time.Now(), isReady, nil
		if failure != nil {
			// A refusal, such as that of a proxy, is an answer and does not say that the node cannot serve.
			n.isReady = !failure.blamesNode()
			if !n.isReady && failure.Reason == "" {
				n.failure = failure
			}
		}
		if n.failure == nil && time.Since(start) < probeTimeout {
			ns.areSlow = false
		}
		close(ns.probed)
		ns.probed = make(chan struct{})
	})
}

func (ns *nodes) ask(n *node, timeout time.Duration) (isReady bool, failure *Error) {
	ctx, cancel := context.WithTimeout(ns.client.life, timeout)
	defer cancel()
	r, failure := ns.client.newRoute(ctx, n, mainLane)
	if failure != nil {
		return false, failure
	}
	defer r.cancel(nil)
	answer, err := keldav1.NewClusterServiceClient(r.conn).GetStatus(r.ctx, &keldav1.GetStatusRequest{})
	if err != nil {
		return false, fromTransport(err)
	}
	return answer.GetReady(), nil
}
