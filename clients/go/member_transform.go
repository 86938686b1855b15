package kelda

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/kelda-io/kelda/clients/go/internal/outputs"
	"github.com/kelda-io/kelda/clients/go/internal/session"
	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// transactionPause follows a call that has failed with all its retries.
const transactionPause = time.Second

// lostReasons say that input is no longer this member's. That lasts, so the later jobs of its partition are refused too.
var lostReasons = []Reason{ErrLeaseLost, ErrStaleEpoch, ErrSessionEnded, ErrMemberFenced, ErrUnknownGroup}

// Transformer is a [Handler] that returns the outputs of its record. With an error, they are dropped.
type Transformer func(ctx context.Context, record ConsumedRecord) ([]Output, error)

// BatchTransformer is a [BatchHandler] that returns the outputs of its records.
type BatchTransformer func(ctx context.Context, records []ConsumedRecord) ([]Output, error)

// Transform is like [Member.Run], and appends the outputs of a handler in one transaction with the ack or the commit of its record.
// So they are stored exactly once. The handler itself may still run more than once.
//
// The next handlers run meanwhile, and share the next transaction. If the broker refuses an output, such as for its schema or an
// unknown topic, only its record fails. The member waits out an outage or a missing grant as it does for its stream. The outputs of
// a call have at most 16 MiB. Until all nodes have transactions, Transform fails with the code Unimplemented.
func (m *Member) Transform(ctx context.Context, handler Transformer) error {
	var each work
	if handler != nil {
		each = encoding(func(ctx context.Context, records []ConsumedRecord) ([]Output, error) { return handler(ctx, records[0]) })
	}
	return m.run(ctx, 1, each, hasCaller())
}

// TransformBatch is like [Member.Transform], with the batches of [Member.RunBatch].
func (m *Member) TransformBatch(ctx context.Context, recordsMax int, handler BatchTransformer) error {
	var cloning work
	if handler != nil {
		cloning = encoding(func(ctx context.Context, records []ConsumedRecord) ([]Output, error) {
			return handler(ctx, slices.Clone(records))
		})
	}
	return m.run(ctx, recordsMax, cloning, hasCaller())
}

func encoding(handler BatchTransformer) work {
	return func(ctx context.Context, records []ConsumedRecord) ([]outputs.Output, error) {
		returned, err := handler(ctx, records)
		if err != nil {
			return nil, err
		}
		return encodeOutputs(ctx, make([]byte, 0, encodedSize(returned)), returned)
	}
}

// startTransaction starts the next one, if outputs wait and none is under way.
func (r *memberRun) startTransaction() {
	request := r.session.Transaction()
	if request == nil {
		return
	}
	r.running++
	r.handlers.Go(func() {
		_, err := r.client.transact(r.life, request)
		if err != nil && (err.Retryable || err.isRefusal()) {
			// A stop only shortens the pause.
			_ = r.client.sleep(r.stopped, transactionPause)
		}
		defer r.wake()
		r.mu.Lock()
		defer r.mu.Unlock()
		r.running--
		r.transacted(err)
	})
}

func (r *memberRun) transacted(err *Error) {
	r.noteStop()
	switch {
	case err == nil:
		r.session.Transacted()
	case r.life.Err() != nil:
		r.session.AbandonResults()
	case r.link.outlast(err).Retryable && !r.session.IsStopped():
		r.logger.Warn("kelda: outputs wait for their commit", "error", err)
		r.session.RepeatTransaction()
	case err.Retryable || err.isRefusal() || err.Code == codes.Unimplemented:
		r.failure = cmp.Or(r.failure, error(err))
		r.session.AbandonResults()
	case r.session.HalveTransaction():
	case isTooLarge(err) && r.session.UntraceTransaction():
	case err.Reason == ErrAlreadySettled:
		r.session.Transacted()
	case slices.Contains(lostReasons, err.Reason):
		r.logger.Warn("kelda: records may be delivered again", "error", err)
		r.session.Refused(session.Verdict{Action: keldav1.SettleAction_SETTLE_ACTION_RELEASE})
	default:
		job := r.session.Refused(session.Verdict{Action: keldav1.SettleAction_SETTLE_ACTION_NACK, Detail: err.Error()})
		failure := fmt.Errorf("kelda: the outputs of %s: %w", describeJob(job), err)
		r.logger.Warn("kelda: outputs were refused", "error", failure)
		if r.config.isLog() {
			r.failure = cmp.Or(r.failure, failure)
			r.session.AbandonResults()
		}
	}
}

// isTooLarge reports whether a size may be the cause of a refusal. The library's own checks give no reason.
func isTooLarge(err *Error) bool {
	return err.Code == codes.InvalidArgument && (err.Reason == "" || strings.HasSuffix(string(err.Reason), "_TOO_LARGE"))
}
