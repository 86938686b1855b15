package kelda

import (
	"context"
	"io"
	"iter"
	"log/slog"
	"maps"
	"sync"

	"google.golang.org/grpc/codes"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// smallMessageBytes is the size of a reader's messages after a stream has broken within its first.
const smallMessageBytes = 64 << 10

// Reader reads a topic: each partition in order, and no record twice. It resumes by itself when its stream breaks, and reads
// only a few MiB ahead of the program. With [WithFollow] it outlasts any outage, and waits for a removed grant and for new
// credentials in their files, unless the client has [WithTimeout].
//
// One goroutine at a time may call Next. Position and Close are safe to call from any.
type Reader struct {
	topic string
	onGap func(Gap)
	life  context.Context
	stop  context.CancelCauseFunc
	steps chan step
	// refusals has the errors that do not end the reader, each followed by nil.
	refusals chan *Error
	// done is closed after err is set.
	done chan struct{}
	err  error
	// current has the records that Next has not returned yet.
	current step

	mu       sync.Mutex
	position Position
}

// NewReader opens a reader, which the caller must close. Its start is fixed when this returns. The context limits only the
// opening. It fails with [ErrUnknownTopic], [ErrOffsetOutOfRange] or [ErrTopicReplaced] if there is no such start.
func (c *Client) NewReader(ctx context.Context, topic string, options ...ReaderOption) (*Reader, error) {
	var config readerConfig
	if err := apply(&config, options); err != nil {
		return nil, err
	}
	if config.onGap == nil {
		config.onGap = func(gap Gap) { logGap(c.logger, gap) }
	}
	r := &Reader{topic: topic, onGap: config.onGap, steps: make(chan step), refusals: make(chan *Error), done: make(chan struct{})}
	r.position.Offsets = map[int32]int64{}
	f := &feed{
		progress:   progress{first: config.request(topic), cursors: map[int32]*cursor{}},
		resumption: c.newResumption(config.follow, "the reader", slog.String("topic", topic)),
		refusals:   r.refusals,
	}
	if config.reuseBuffers {
		f.lender = &lender{}
	}
	f.emit = func(s step) bool {
		r.position.set(s.partition, s.nextOffset, s.horizon)
		return true
	}
	if err := c.retry(ctx, f.open); err != nil {
		return nil, err
	}
	f.add(f.started.GetPositions())
	r.position.TopicID = f.topicID
	r.life, r.stop = context.WithCancelCause(c.life)
	f.emit = r.handOver
	if !c.spawn(func() {
		r.err = f.run(r.life)
		close(r.done)
	}) {
		f.route.cancel(nil)
		return nil, contextError(c.life)
	}
	return r, nil
}

func logGap(logger *slog.Logger, gap Gap) {
	switch {
	case gap.Damaged:
		logger.Warn("kelda: damaged records were skipped", "gap", gap)
	case gap.DeletionsMissed:
		logger.Warn("kelda: tombstones were dropped before they were read", "gap", gap)
	default:
		logger.Warn("kelda: records were deleted before they were read", "gap", gap)
	}
}

func (r *Reader) handOver(s step) bool {
	select {
	case r.steps <- s:
		return true
	case <-r.life.Done():
		return false
	}
}

// Next returns the next record, or [io.EOF] at the end. If ctx ends first, the reader stays usable. So does one with [WithFollow]
// after the codes PermissionDenied and Unauthenticated, if it cannot wait for their end: the next call asks the broker again.
//
// Any other error is final: [ErrClosed], [ErrOffsetOutOfRange], [ErrDeletionsMissed], the code DataLoss for a damaged batch, or
// the last failure if the reader has run out of time; see [WithTimeout].
//
// With [WithBufferReuse], each call ends the life of the record before, even if it fails.
func (r *Reader) Next(ctx context.Context) (ConsumedRecord, error) {
	if r.life.Err() != nil {
		return ConsumedRecord{}, contextError(r.life)
	}
	if ctx.Err() != nil {
		return ConsumedRecord{}, contextError(ctx)
	}
	s := &r.current
	for len(s.records) == 0 {
		select {
		case *s = <-r.steps:
		case err := <-r.refusals:
			if err != nil {
				return ConsumedRecord{}, err
			}
			continue
		case <-r.done:
			return ConsumedRecord{}, r.err
		case <-ctx.Done():
			return ConsumedRecord{}, contextError(ctx)
		}
		if len(s.records) == 0 {
			r.moveTo(s.partition, s.nextOffset, s.horizon)
		}
		if s.gap != nil {
			r.onGap(*s.gap)
		}
	}
	record, offset, next := s.pop()
	r.moveTo(s.partition, next, s.horizon)
	return ConsumedRecord{Record: *record, Topic: r.topic, Partition: s.partition, Offset: offset, Attempt: 1}, nil
}

// Records yields the results of [Reader.Next] until the end, or up to and including the first error. After a break, another
// loop goes on with the next record.
func (r *Reader) Records(ctx context.Context) iter.Seq2[ConsumedRecord, error] {
	return func(yield func(ConsumedRecord, error) bool) {
		for {
			record, err := r.Next(ctx)
			if err == io.EOF || !yield(record, err) || err != nil {
				return
			}
		}
	}
}

// Position returns the position after the last record that the program has taken. Resume there with [WithPosition].
func (r *Reader) Position() Position {
	r.mu.Lock()
	defer r.mu.Unlock()
	return Position{TopicID: r.position.TopicID, Offsets: maps.Clone(r.position.Offsets), Horizons: maps.Clone(r.position.Horizons)}
}

func (r *Reader) moveTo(partition int32, offset, horizon int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.position.set(partition, offset, horizon)
}

// Close ends the stream; a waiting [Reader.Next] returns [ErrClosed]. The error is always nil.
func (r *Reader) Close() error {
	r.stop(ending{closedError("reader")})
	<-r.done
	return nil
}

// feed reads one stream after another for a reader or a table.
type feed struct {
	progress
	resumption
	// refusals is nil if no read can try again.
	refusals chan<- *Error
	// onMessage, unless it is nil, gets each message before its steps.
	onMessage func(*keldav1.ConsumeResponse)
	quota     quotaLog

	// Of the present stream.
	route   *route
	rpc     keldav1.ConsumeService_ConsumeClient
	started *keldav1.ConsumeStarted
}

// open makes one attempt to open a stream.
func (f *feed) open(ctx context.Context) (failure *Error) {
	f.route, failure = f.client.openStream(ctx, mainLane, func(r *route) (err error) {
		if f.rpc, err = keldav1.NewConsumeServiceClient(r.conn).Consume(r.ctx, f.request(), withStreamCodec); err != nil {
			return err
		}
		first, err := f.rpc.Recv()
		if err != nil {
			return err
		}
		if f.started = first.GetStarted(); f.started.GetHeartbeatIntervalMs() <= 0 || len(f.started.GetPositions()) == 0 {
			return protocolError("a consume stream did not begin with positions and heartbeat interval")
		}
		if f.first.GetFilter() != "" && !f.started.GetFiltered() {
			return ignoredError("filter")
		}
		f.topicID = f.started.GetTopicId()
		return nil
	})
	return failure
}

// run returns io.EOF at the end, or a final error.
func (f *feed) run(ctx context.Context) error {
	for {
		err := f.serve(ctx)
		switch {
		case ctx.Err() != nil:
			return contextError(ctx)
		case (err == nil || err.Retryable) && f.isComplete():
			return io.EOF
		case err == nil:
			// A later stream has an end of its own, which may be behind that of the first.
			err = newError(codes.Unavailable, "the node does not have all records yet")
		}
		if err := f.reopen(ctx, err); err != nil {
			return err
		}
		f.add(f.started.GetPositions())
	}
}

// reopen gets the stream after one that has failed with err, or returns a final error.
func (f *feed) reopen(ctx context.Context, err *Error) *Error {
	open := func(ctx context.Context) *Error { return f.outlast(f.open(ctx)) }
	if err = f.outlast(err); err.Retryable {
		f.client.logger.Info("kelda: the reader has lost its stream", "topic", f.first.GetTopic(), "error", err)
		err = f.resume(ctx, err, open)
	}
	for err != nil && f.refusals != nil && f.first.GetFollow() && err.isRefusal() {
		f.client.logger.Warn("kelda: the reader is refused, and its next read tries again", "topic", f.first.GetTopic(), "error", err)
		// The nil waits for the next read: the result of an earlier attempt would be stale by then.
		for _, message := range []*Error{err, nil} {
			select {
			case f.refusals <- message:
			case <-ctx.Done():
				return contextError(ctx)
			}
		}
		if err = f.client.sleep(ctx, f.pauses.pause(0)); err == nil {
			err = f.resume(ctx, nil, open)
		}
	}
	return err
}

// serve reads the present stream until it ends or fails.
func (f *feed) serve(ctx context.Context) *Error {
	r := f.route
	defer r.cancel(nil)
	defer context.AfterFunc(ctx, func() { r.cancel(nil) })()
	silence := silentHeartbeatsMax * milliseconds(f.started.GetHeartbeatIntervalMs())
	f.first.MessageBytesMax = 0
	for isFirst := true; ; isFirst = false {
		// The time that the program takes is no silence.
		stop := r.limitSilence(silence)
		message, err := f.lender.receive(f.rpc)
		stop()
		if err != nil {
			if isFirst && r.aliveAt(r.born).After(r.born.since) {
				// The link may never last for a whole message.
				f.first.MessageBytesMax = smallMessageBytes
			}
			return r.explain(err)
		}
		if message.GetEnd() == nil {
			f.succeed()
		}
		delay := max(message.GetRecords().GetThrottledMs(), message.GetHeartbeat().GetThrottledMs())
		f.quota.add(f.client.logger, f.first.GetTopic(), milliseconds(delay))
		if f.onMessage != nil {
			f.onMessage(message)
		}
		if err := f.take(message); err != nil || message.GetEnd() != nil {
			return err
		}
	}
}
