package kelda

import (
	"context"
	"fmt"
)

// Assignment is a partition that a member in [ModeLog] gains or gives up.
type Assignment struct {
	// Topic is the topic of the partition.
	Topic string
	// Partition is its number.
	Partition int32
	// Epoch is the [ConsumedRecord.Epoch] of its records.
	Epoch uint64
	// Lost tells a revoke handler that another member may have the partition already.
	Lost bool
}

// AssignmentHandler is told of a change of partitions. One runs at a time, and it may block: heartbeats and other partitions go
// on. An error or a panic stops the member, and [Member.Run] returns it.
type AssignmentHandler func(ctx context.Context, partitions []Assignment) error

// WithAssignHandler calls onAssign with the partitions that a member in [ModeLog] has gained. Their records wait for it.
func WithAssignHandler(onAssign AssignmentHandler) MemberOption {
	return func(c *memberConfig) { c.onAssign = onAssign }
}

// WithRevokeHandler calls onRevoke once for each partition that a member in [ModeLog] has gained, after its last handler: when it
// moves, when it is lost, or when the member ends. A move waits for onRevoke, within [WithRevokeTimeout].
func WithRevokeHandler(onRevoke AssignmentHandler) MemberOption {
	return func(c *memberConfig) { c.onRevoke = onRevoke }
}

func (r *memberRun) startCallback() {
	for change := r.session.StartChange(); change != nil; change = r.session.StartChange() {
		callback := r.config.onRevoke
		if change.IsGain {
			callback = r.config.onAssign
		}
		if callback == nil {
			r.session.FinishChange()
			continue
		}
		partitions := make([]Assignment, len(change.Partitions))
		for i, changed := range change.Partitions {
			partitions[i] = Assignment(changed)
		}
		r.running++
		r.handlers.Go(func() {
			guard(func() error { return callback(r.life, partitions) }, r.finishCallback)
		})
	}
}

func (r *memberRun) finishCallback(err error) {
	defer r.wake()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.running--
	r.session.FinishChange()
	if err == nil {
		return
	}
	r.session.Stop()
	r.logger.Warn("kelda: the assign or revoke handler has failed", "error", err)
	// After a final error, the cancelled context may be the cause of this one.
	if r.failure == nil && r.life.Err() == nil {
		r.failure = fmt.Errorf("kelda: the assign or revoke handler: %w", err)
	}
}
