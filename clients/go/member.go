package kelda

import (
	"context"
	"slices"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// Member is a member of a consumer group, in any [Mode].
//
// It sends heartbeats, extends the leases of the records that it holds, and gives up a revoked partition after its running
// handler. When its stream breaks or falls silent, it resumes its session on another, however long that takes.
// Delivery is at least once.
type Member struct {
	client *Client
	config memberConfig
}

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

// Run gives records to the handler, each in a goroutine, until ctx ends. Then it waits for the running handlers and for the
// broker to confirm their results, leaves the consumer group, and returns nil. It never returns while a handler runs, so give
// a handler that can hang a timeout. If the broker cannot check a commit, Run repeats it for up to 10 seconds before it leaves or
// gives the partition up. Without a stream, it tries to leave for 5 seconds, or 10 if it has results to send. Each call is a
// member of its own.
//
// It fails, and logs that, with a final error of the broker, such as [ErrGroupMismatch] or [ErrMemberFenced]; if it cannot join
// within the client's timeout, or cannot send its last results; and in [ModeLog] with an error that wraps that of the handler.
// If the client is closed before ctx ends, the error matches [ErrClosed].
func (m *Member) Run(ctx context.Context, handler Handler) error {
	if handler == nil {
		return m.RunBatch(ctx, 1, nil)
	}
	return m.RunBatch(ctx, 1, func(ctx context.Context, records []ConsumedRecord) error { return handler(ctx, records[0]) })
}

// RunBatch is like [Member.Run], and gives the handler up to recordsMax records at a time: 1 to 10,000. It waits at most 5 ms for
// a batch to fill.
func (m *Member) RunBatch(ctx context.Context, recordsMax int, handler BatchHandler) error {
	err := m.run(ctx, recordsMax, handler)
	// A program that starts Run in a goroutine may never look at its result.
	if own, isOwn := err.(*Error); err != nil && (!isOwn || own.cause != ErrClosed) {
		m.client.logger.Error("kelda: the member has ended", "group", m.config.hello.Group, "error", err)
	}
	return err
}

func (m *Member) run(ctx context.Context, recordsMax int, handler BatchHandler) error {
	limits, err := m.config.sessionLimits()
	switch {
	case err != nil:
		return err
	case handler == nil:
		// Its panics would make dead letters of all records.
		return invalid("the handler is nil")
	case recordsMax < 1 || recordsMax > handlerBatchMax:
		return invalid("a batch has 1 to %d records, not %d", handlerBatchMax, recordsMax)
	}
	limits.BatchRecords = recordsMax
	return m.newRun(ctx, limits, handler).run()
}
