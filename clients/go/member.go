package kelda

import (
	"context"
	"runtime"
	"slices"

	"github.com/kelda-io/kelda/clients/go/internal/outputs"
	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// Member is a member of a consumer group, in any [Mode].
//
// It sends heartbeats, extends the leases of the records that it holds, and gives up a revoked partition after its running
// handler. When its stream breaks or falls silent, it resumes its session on another, however long that takes. It waits in
// the same way for a removed grant, and for new credentials in their files, unless [WithTimeout] or [WithReconnectTimeout] is set.
// Delivery is at least once.
type Member struct {
	client *Client
	config memberConfig
}

// work is a handler of any kind. Its outputs are nil unless a transaction must settle the records; then they may be empty.
type work func(ctx context.Context, records []ConsumedRecord) ([]outputs.Output, error)

// NewMember returns a member of a consumer group. It joins in [Member.Run], and creates the consumer group if there is none.
// It gets the records of its own topics, which may differ from those of other members. Without topics, it joins an existing
// consumer group, and gets all of them.
func (c *Client) NewMember(group string, topics []string, mode Mode, options ...MemberOption) *Member {
	hello := &keldav1.SubscribeHello{Group: group, Mode: keldav1.GroupMode(mode), ClientVersion: clientVersion}
	if len(topics) > 0 {
		hello.Topics = &keldav1.GroupTopics{Names: slices.Clone(topics)}
	}
	return &Member{client: c, config: newMemberConfig(hello, options)}
}

// Run gives records to the handler, in other goroutines, until ctx ends. Then it waits for the running handlers and for the
// broker to confirm their results, leaves the consumer group, and returns nil. It never returns while a handler runs, so give
// a handler that can hang a timeout. If the broker cannot check a commit, Run repeats it for up to 10 seconds before it leaves or
// gives the partition up. Without a stream, it tries to leave for 5 seconds, or 10 if it has results to send. Each call is a
// member of its own.
//
// It fails, and logs that, with a final error of the broker, such as [ErrGroupMismatch] or [ErrMemberFenced]; if it cannot join
// within the client's timeout, or cannot send its last results; and in [ModeLog] with an error that wraps that of the handler.
// If the client is closed before ctx ends, the error matches [ErrClosed].
//
// After `go member.Run(ctx, handler)`, where no caller gets the error, [Client.Close] returns it.
func (m *Member) Run(ctx context.Context, handler Handler) error {
	var each work
	if handler != nil {
		each = func(ctx context.Context, records []ConsumedRecord) ([]outputs.Output, error) {
			return nil, handler(ctx, records[0])
		}
	}
	return m.run(ctx, 1, each, hasCaller())
}

// RunBatch is like [Member.Run], and gives the handler up to recordsMax records at a time: 1 to 10,000. It waits at most 5 ms for
// a batch to fill.
func (m *Member) RunBatch(ctx context.Context, recordsMax int, handler BatchHandler) error {
	var cloning work
	if handler != nil {
		// The handler may keep its slice, and run overwrites its own.
		cloning = func(ctx context.Context, records []ConsumedRecord) ([]outputs.Output, error) {
			return nil, handler(ctx, slices.Clone(records))
		}
	}
	return m.run(ctx, recordsMax, cloning, hasCaller())
}

func (m *Member) run(ctx context.Context, recordsMax int, handler work, isSeen bool) error {
	limits, err := m.config.sessionLimits()
	switch {
	case err != nil:
		return m.report(err, isSeen)
	case handler == nil:
		// Its panics would make dead letters of all records.
		return m.report(invalid("the handler is nil"), isSeen)
	case recordsMax < 1 || recordsMax > handlerBatchMax:
		return m.report(invalid("a batch has 1 to %d records, not %d", handlerBatchMax, recordsMax), isSeen)
	}
	limits.BatchRecords = recordsMax
	r := m.newRun(ctx, limits, handler)
	defer r.stop(nil)
	if !m.client.members.add(r) {
		return closedError("client")
	}
	// Both come after the report, so that a close of the client waits for it.
	defer m.client.members.remove(r)
	defer close(r.done)
	return m.report(r.run(), isSeen)
}

// report logs the error that has ended the member, since a caller may drop it, and returns it.
func (m *Member) report(err error, isSeen bool) error {
	if own, isOwn := err.(*Error); err == nil || isOwn && own.cause == ErrClosed {
		return err
	}
	if !isSeen {
		m.client.unseen.CompareAndSwap(nil, &err)
	}
	m.client.logger.Error("kelda: the member has ended", "group", m.config.hello.Group, "error", err)
	return err
}

// hasCaller reports false in a function that a go statement has started. Only the stack tells that apart, and Close must not fail
// with an error that the program has dealt with.
func hasCaller() bool {
	// Skips Callers, this function, and the one that asks. The stack of each goroutine ends with one frame of the runtime.
	return runtime.Callers(3, make([]uintptr, 2)) > 1
}
