package kelda

import (
	"cmp"
	"context"
	cryptorand "crypto/rand"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/codes"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

const headerKeyBytesMax = 255

// Producer appends records to one topic. The records of a partition are stored in the order of sending, and no retry stores
// one twice. It is safe for concurrent use.
//
// It lives until it is closed. A final error of its stream, such as [ErrPermissionDenied] or [ErrTopicReplaced], fails the records
// that it holds. The next send then opens a new stream, to whichever topic has the name by then.
type Producer struct {
	client      *Client
	topic       string
	config      producerConfig
	spanName    string
	spanOptions []trace.SpanStartOption
	stop        context.CancelCauseFunc
	// work wakes the goroutine that sends; done is closed when that has ended.
	work, done chan struct{}
	horizon    horizon
	// logging keeps Close, and so the program, from ending before a loss is in the log.
	logging sync.Mutex
	// The goroutines of the streams use these logs, one after another.
	waiting waitLog
	quota   quotaLog
	// refusal is the final error of the last stream, until a send gets a new one. It changes only under mu.
	refusal atomic.Pointer[Error]

	mu        sync.Mutex
	sessionID string
	outbox    outbox
	topicID   *uint64
	limits    *keldav1.Limits
	// room is closed when the buffer may have room. It is nil while nobody waits.
	room chan struct{}
	// expiry fires at or before the next deadline. It is nil while there is none.
	expiry *time.Timer
	// trouble is why the last stream failed, unless the broker has taken a batch since.
	trouble *Error
	// pausedUntil is the end of the delay that trouble has asked for.
	pausedUntil time.Time
	// revival is the attempt for which sends wait after a refusal, or nil.
	revival *revival
	// ending is set once the producer takes no more records.
	ending *Error
}

// NewProducer opens a producer, which the caller must close, by itself or with the client. The context limits only the opening.
// It fails with [ErrUnknownTopic] if the topic does not exist.
func (c *Client) NewProducer(ctx context.Context, topic string, options ...ProducerOption) (*Producer, error) {
	config, err := newProducerConfig(options)
	if err != nil {
		return nil, err
	}
	p := &Producer{
		client:      c,
		topic:       topic,
		config:      config,
		sessionID:   cryptorand.Text(),
		spanName:    "send " + topic,
		spanOptions: spanOptions(trace.SpanKindProducer, "send", topic),
		work:        make(chan struct{}, 1),
		done:        make(chan struct{}),
		horizon:     horizon{turn: make(chan struct{}, 1)},
		waiting:     c.newWaitLog("the producer", slog.String("topic", topic)),
		outbox: outbox{
			accumulator:     accumulator{bufferBytes: config.bufferBytes, linger: config.linger, open: map[int32]*batch{}},
			deliveryTimeout: config.deliveryTimeout,
			isEager:         config.isEager,
			isPatient:       !config.hasOwnTimeout,
			sequences:       map[int32]int64{},
			flyingTo:        map[int32][]*batch{},
		},
	}
	var stream *produceStream
	if err := c.retry(ctx, func(ctx context.Context) (err *Error) {
		stream, err = p.open(ctx)
		return err
	}); err != nil {
		return nil, err
	}
	life, stop := context.WithCancelCause(c.life)
	p.stop = stop
	if !c.spawn(func() { p.run(life, stream) }) {
		stream.cancel(nil)
		return nil, contextError(c.life)
	}
	if !c.producers.add(p) {
		p.halt()
		return nil, closedError("client")
	}
	return p, nil
}

// Produce sends a record and waits for its result. To send many, use [Producer.Send], or call it from many goroutines.
func (p *Producer) Produce(ctx context.Context, record Record) (Receipt, error) {
	delivery, err := p.Send(ctx, record)
	if err != nil {
		return Receipt{}, err
	}
	return delivery.Wait(ctx)
}

// Send copies a record into a batch, and waits only while the buffer is full. The key chooses the partition; records without
// a key go to the next partition after a full batch, or after about 10 ms. The context limits the wait, and is
// the parent of the span.
//
// After an error, the record is not sent. One that breaks a limit fails with the code InvalidArgument; if it is too large,
// the error matches [ErrRecordTooLarge], and if it lacks a key that the topic needs, [ErrKeyRequired].
// If the broker has asked for a pause beyond the delivery timeout, Send fails at once.
//
// After a final error of the stream, Send first makes one attempt to open another, and fails if the broker refuses that too.
//
// To check [Record.DeliverAt], Send gets the retention of the topic about once a minute, and waits up to 10 seconds for it.
func (p *Producer) Send(ctx context.Context, record Record) (Delivery, error) {
	return p.send(ctx, anyPartition, record)
}

// SendTo is like [Producer.Send], to a partition of the caller's choice.
func (p *Producer) SendTo(ctx context.Context, partition int32, record Record) (Delivery, error) {
	if partition < 0 {
		return Delivery{}, invalid("partition %d is negative", partition)
	}
	return p.send(ctx, partition, record)
}

func (p *Producer) send(ctx context.Context, partition int32, record Record) (Delivery, error) {
	ctx, span := p.client.tracer.Start(ctx, p.spanName, p.spanOptions...)
	if err := p.admit(ctx, &record); err != nil {
		endSpan(span, err)
		return Delivery{}, err
	}
	traced := record
	if span.SpanContext().IsValid() {
		traced = withTrace(ctx, record)
	}
	for ctx.Err() == nil {
		delivery, room, err := p.offer(partition, &traced, span)
		switch {
		case err != nil && len(traced.Headers) > len(record.Headers):
			// The trace must not push a record over a limit.
			traced = record
		case err != nil:
			endSpan(span, err)
			return Delivery{}, err
		case room == nil:
			return delivery, nil
		default:
			select {
			case <-room:
			case <-ctx.Done():
			}
		}
	}
	err := contextError(ctx)
	endSpan(span, err)
	return Delivery{}, err
}

// admit does the checks that may have to wait for the broker.
func (p *Producer) admit(ctx context.Context, record *Record) *Error {
	if err := record.resolveDelay(); err != nil {
		return err
	}
	if p.refusal.Load() != nil {
		if err := p.revive(ctx); err != nil {
			return err
		}
	}
	return p.checkSchedule(ctx, record.DeliverAt)
}

// offer adds a record to a batch, or returns a channel that tells when to try again.
func (p *Producer) offer(partition int32, record *Record, span trace.Span) (Delivery, <-chan struct{}, *Error) {
	size := recordSize(record)
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := cmp.Or(p.ending, p.refusal.Load()); err != nil {
		return Delivery{}, nil, err
	}
	if err := checkRecord(record, size, p.limits); err != nil {
		return Delivery{}, nil, err
	}
	now := time.Now()
	if p.trouble != nil && p.pausedUntil.Sub(now) >= p.config.deliveryTimeout {
		return Delivery{}, nil, p.trouble
	}
	b := p.outbox.add(partition, record, size, now)
	if b == nil || b.count == 1 || !b.isOpen {
		p.wake()
	}
	if b == nil {
		if p.room == nil {
			p.room = make(chan struct{})
		}
		return Delivery{}, p.room, nil
	}
	if span.IsRecording() {
		b.spans = append(b.spans, recordSpan{span, b.count - 1})
	}
	if p.expiry == nil {
		p.expiry = time.AfterFunc(p.config.deliveryTimeout, p.expire)
	}
	return Delivery{b, b.count - 1}, nil, nil
}

// checkRecord refuses a record for which the broker would refuse the whole batch.
func checkRecord(record *Record, size int, limits *keldav1.Limits) *Error {
	switch {
	case record.Key == nil && limits.GetRequiresKeys():
		err := invalid("the topic is compacted or has a key index: give the record a key")
		err.Reason = ErrKeyRequired
		return err
	case size > int(limits.GetRecordBytesMax()):
		return invalid("the record has %d bytes; the topic takes %d", size, limits.GetRecordBytesMax()).because(ErrRecordTooLarge)
	case len(record.Headers) > int(limits.GetRecordHeadersMax()):
		return invalid("the record has %d headers; the topic takes %d", len(record.Headers), limits.GetRecordHeadersMax())
	}
	return checkFields(record)
}

// checkFields refuses a record that no topic takes.
func checkFields(record *Record) *Error {
	if record.TTL < 0 {
		return invalid("the TTL is negative")
	}
	for _, header := range record.Headers {
		if len(header.Key) > headerKeyBytesMax || !utf8.ValidString(header.Key) {
			return invalid("the key of a header must be UTF-8 of at most %d bytes", headerKeyBytesMax)
		}
	}
	return nil
}

func (p *Producer) wake() {
	select {
	case p.work <- struct{}{}:
	default:
	}
}

// announce wakes all that wait for a change of the outbox. The caller holds mu.
func (p *Producer) announce() {
	if p.outbox.hasWork() {
		p.wake()
	}
	if p.room != nil {
		close(p.room)
		p.room = nil
	}
}

// expire runs on a timer, so that deadlines hold whatever the stream does.
func (p *Producer) expire() {
	defer p.logLoss()
	p.mu.Lock()
	defer p.mu.Unlock()
	late := newError(codes.DeadlineExceeded, "no ack came within %v", p.config.deliveryTimeout)
	if p.trouble != nil {
		late.Message += ": " + p.trouble.Message
		late.cause = p.trouble
	}
	p.expiry = nil
	if next := p.outbox.expire(time.Now(), late); !next.IsZero() {
		p.expiry = time.AfterFunc(time.Until(next), p.expire)
	}
	p.announce()
}
