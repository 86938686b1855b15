package kelda

import (
	"context"
	"iter"
	"log/slog"
	"sync"

	"google.golang.org/grpc/codes"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// Table holds the newest record of each key of a topic in memory, and follows the topic like a [Reader] with [WithFollow]. It
// needs no key index. It ignores records without a key, and drops those that retention deletes. If a key is in several
// partitions, the record that the table has read last counts.
//
// If it has missed deletions or records, or finds its topic replaced, it reads the topic again. It keeps its old entries meanwhile,
// and is not current. After a final error or a close, its reads return that error.
//
// It is safe for concurrent use. Its entries share their bytes with the table, so the program must not change those.
type Table struct {
	client *Client
	topic  string
	stop   context.CancelCauseFunc
	// done is closed after err is set.
	done chan struct{}

	mu sync.RWMutex
	// state is replaced when the table reads its topic again.
	state *tableState
	// shown is the state of the reads. It differs until a new state is current.
	shown *tableState
	err   *Error
	// changed is closed and replaced at each change.
	changed chan struct{}
}

// NewTable opens a table, which the caller must close. It fills in the background: call [Table.Sync] to wait for that. The
// context limits only the opening. It fails with [ErrUnknownTopic] if the topic does not exist.
func (c *Client) NewTable(ctx context.Context, topic string) (*Table, error) {
	t := &Table{client: c, topic: topic, done: make(chan struct{}), state: newTableState(), changed: make(chan struct{})}
	t.shown = t.state
	config := readerConfig{follow: true}
	f := &feed{
		progress:   progress{first: config.request(topic), cursors: map[int32]*cursor{}, lender: &lender{}},
		resumption: c.newResumption(true, "the table", slog.String("topic", topic)),
		onMessage:  func(message *keldav1.ConsumeResponse) { t.change(func() { t.state.observe(message) }) },
	}
	f.emit = func(s step) bool {
		t.change(func() { t.state.apply(s) })
		return true
	}
	if err := c.retry(ctx, f.open); err != nil {
		return nil, err
	}
	life, stop := context.WithCancelCause(c.life)
	t.stop = stop
	if !c.spawn(func() {
		defer close(t.done)
		err := t.follow(life, f)
		if life.Err() != nil {
			err = contextError(life)
		} else {
			c.logger.Warn("kelda: the table has ended, and no longer follows its topic", "topic", topic, "error", err)
		}
		t.change(func() { t.err = err })
	}) {
		f.route.cancel(nil)
		return nil, contextError(c.life)
	}
	return t, nil
}

// follow reads one stream after another, and returns a final error.
func (t *Table) follow(ctx context.Context, f *feed) (err *Error) {
	for err == nil {
		f.add(f.started.GetPositions())
		t.change(func() { t.state.connect(f.started) })
		if err = f.serve(ctx); err == nil {
			err = protocolError("a stream that follows has ended")
		}
		t.change(func() { t.state.isConnected = false })
		for err = f.reopen(ctx, err); outdatesTable(err); {
			t.client.logger.Warn("kelda: the table reads its topic again", "topic", t.topic, "error", err)
			t.change(func() { t.state = newTableState() })
			clear(f.cursors)
			err = f.reopen(ctx, newError(codes.Unavailable, "%s", err.Message))
		}
	}
	return err
}

func outdatesTable(err *Error) bool {
	return err != nil && (err.Reason == ErrDeletionsMissed || err.Reason == ErrOffsetOutOfRange || err.Reason == ErrTopicReplaced)
}

func (t *Table) change(f func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	f()
	if t.shown != t.state && t.state.isCurrent() {
		t.shown = t.state
	}
	close(t.changed)
	t.changed = make(chan struct{})
}

// Get returns the newest record of a key that the table has read, and whether the key is present. Unless the table is current,
// a key may be missing or outdated.
func (t *Table) Get(key string) (entry Entry, found bool, err error) {
	err = t.read(func(state *tableState) {
		if element := state.entries[key]; element != nil {
			entry, found = *element.Value.(*Entry), true
		}
	})
	return entry, found, err
}

// Len returns the number of keys.
func (t *Table) Len() (keys int, err error) {
	err = t.read(func(state *tableState) { keys = len(state.entries) })
	return keys, err
}

// All yields the entries that the table had at the start of the loop, in no order. The loop does not hold the table up.
func (t *Table) All() iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		var entries []*Entry
		err := t.read(func(state *tableState) {
			entries = make([]*Entry, 0, len(state.entries))
			for _, element := range state.entries {
				entries = append(entries, element.Value.(*Entry))
			}
		})
		if err != nil {
			yield(Entry{}, err)
			return
		}
		for _, entry := range entries {
			if !yield(*entry, nil) {
				return
			}
		}
	}
}

func (t *Table) read(look func(*tableState)) error {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if t.err == nil {
		look(t.shown)
	}
	return t.err.orNil()
}

// IsCurrent reports whether the table is connected, and has all that was written before it connected.
func (t *Table) IsCurrent() bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.state.isCurrent()
}

// Err returns the error that has ended the table, such as [ErrUnknownTopic] or [ErrClosed], or nil while it follows its topic.
func (t *Table) Err() error {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.err.orNil()
}

// Sync waits until the table is current, and has all that was written before this call. It fails when ctx or the table ends, or if
// no node tells it the end of the topic within the client's timeout.
func (t *Table) Sync(ctx context.Context) error {
	var asked *tableState
	var bounds *keldav1.ListOffsetsResponse
	for {
		t.mu.Lock()
		state, changed, err := t.state, t.changed, t.err.orNil()
		isDone := state == asked && state.catchUp(bounds)
		t.mu.Unlock()
		if isDone || err != nil {
			return err
		}
		if state != asked {
			// A new reading may be that of another topic, or of a shorter log.
			if bounds, err = t.bounds(ctx); err != nil {
				return err
			}
			asked = state
			continue
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return contextError(ctx)
		}
	}
}

// bounds asks for the present ends of the topic, and gives up when the table ends.
func (t *Table) bounds(ctx context.Context) (*keldav1.ListOffsetsResponse, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	t.client.spawn(func() {
		select {
		case <-t.done:
			cancel(ending{t.err})
		case <-ctx.Done():
		}
	})
	return t.client.Admin().ListOffsets(ctx, &keldav1.ListOffsetsRequest{Topic: t.topic, Position: Latest().position})
}

// Close ends the stream; a waiting [Table.Sync] and later reads return [ErrClosed]. The error is always nil.
func (t *Table) Close() error {
	t.stop(ending{closedError("table")})
	<-t.done
	return nil
}
