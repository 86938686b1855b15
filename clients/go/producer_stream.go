package kelda

import (
	"context"
	cryptorand "crypto/rand"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// produceStream is one stream of a producer.
type produceStream struct {
	*route
	rpc      keldav1.ProduceService_ProduceStreamClient
	watchdog watchdog
}

// open makes one attempt to open a stream.
func (p *Producer) open(ctx context.Context) (*produceStream, *Error) {
	p.mu.Lock()
	if p.outbox.needsSession() {
		p.sessionID = cryptorand.Text()
	}
	hello := &keldav1.ProduceHello{
		Topic:            p.topic,
		Acks:             keldav1.Acks_ACKS_QUORUM,
		SessionId:        p.sessionID,
		SessionEpoch:     p.outbox.restart(),
		WithoutSequences: true,
		WithUpdates:      true,
		WideWindow:       true,
	}
	// A refused producer holds no record for the old topic, so a new one of this name will do.
	if p.refusal.Load() == nil {
		hello.TopicId = p.topicID
	}
	p.mu.Unlock()
	var rpc keldav1.ProduceService_ProduceStreamClient
	r, err := p.client.openStream(ctx, appendLane, func(r *route) (err error) {
		if rpc, err = keldav1.NewProduceServiceClient(r.conn).ProduceStream(r.ctx, withStreamCodec); err != nil {
			return err
		}
		// If this fails, Recv says why.
		_ = rpc.Send(&keldav1.ProduceStreamRequest{Message: &keldav1.ProduceStreamRequest_Hello{Hello: hello}})
		first, err := rpc.Recv()
		if err != nil {
			return err
		}
		return p.welcome(first.GetWelcome()).orNil()
	})
	if err != nil {
		return nil, err
	}
	return &produceStream{route: r, rpc: rpc, watchdog: watchdog{route: r}}, nil
}

func (p *Producer) welcome(welcome *keldav1.ProduceWelcome) *Error {
	if welcome.GetWindow() <= 0 {
		return protocolError("a produce stream did not begin with its window")
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if welcome.PartitionCount > 0 && (p.topicID == nil || *p.topicID != welcome.TopicId) {
		p.outbox.partitionCount, p.outbox.sticky, p.outbox.stickyBatch = welcome.PartitionCount, rand.Int32N(welcome.PartitionCount), nil
	}
	p.topicID, p.outbox.window = &welcome.TopicId, int(welcome.Window)
	return p.update(welcome.PartitionCount, welcome.Limits)
}

// update takes the state of the topic for all further records. The caller holds mu.
func (p *Producer) update(partitionCount int32, limits *keldav1.Limits) *Error {
	if partitionCount <= 0 || limits == nil {
		return protocolError("a produce stream did not tell partitions and limits")
	}
	p.limits = limits
	p.horizon.isStale.Store(true)
	// A node that lags may not know of the newest partitions.
	p.outbox.partitionCount = max(p.outbox.partitionCount, partitionCount)
	p.outbox.batchRecords = int(p.limits.BatchRecordsMax)
	p.fitBatches()
	return nil
}

// fitBatches keeps further batches within the limit of the topic, and within a window that has shrunk. The caller holds mu.
func (p *Producer) fitBatches() {
	p.outbox.batchBytes = min(p.config.batchBytes, int(p.limits.BatchBytesMax))
	if link := &p.outbox.link; link.wasCut || link.limit() < flyingBytesFirst {
		p.outbox.batchBytes = min(p.outbox.batchBytes, link.limit())
	}
}

// run sends on one stream after another, until ctx ends. Then it fails all that is left.
func (p *Producer) run(ctx context.Context, stream *produceStream) {
	defer close(p.done)
	defer p.logLoss()
	var pauses backoff
	err := p.serve(ctx, stream, &pauses)
	for ctx.Err() == nil {
		if err != nil && !err.Retryable {
			p.suspend(err)
			stream, err = p.awaitRevival(ctx)
		} else if err = p.prepare(ctx, err, &pauses); err == nil {
			// An idle producer needs a stream too, to learn of new partitions before its next record.
			stream, err = p.open(ctx)
		}
		if err == nil {
			err = p.serve(ctx, stream, &pauses)
		}
	}
	err = contextError(ctx)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ending == nil {
		p.ending = err
	}
	p.outbox.fail(err, func(*batch) bool { return true })
	if p.expiry != nil {
		p.expiry.Stop()
	}
	p.announce()
}

// prepare waits until the pause after a failure, if any, is over.
func (p *Producer) prepare(ctx context.Context, failure *Error, pauses *backoff) *Error {
	if failure != nil {
		p.client.logger.Info("kelda: the producer has no stream", "topic", p.topic, "error", failure)
		resumed := p.client.resumeAfter(failure)
		p.waiting.fail(resumed, time.Now())
		asked := resumed.RetryAfter
		p.mu.Lock()
		p.trouble = failure
		if asked > 0 {
			p.pausedUntil = time.Now().Add(asked)
			p.outbox.expire(p.pausedUntil, failure)
			p.announce()
		}
		p.mu.Unlock()
		p.logLoss()
		return p.client.sleep(ctx, pauses.pause(asked))
	}
	return nil
}

func (p *Producer) isIdle() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.outbox.bytes == 0
}

// serve uses a stream until it fails. It returns nil if the session needs a new epoch.
func (p *Producer) serve(ctx context.Context, s *produceStream, pauses *backoff) *Error {
	defer context.AfterFunc(ctx, func() { s.cancel(ending{contextError(ctx)}) })()
	if p.isIdle() {
		// With records, only an ack shows that the wait is over.
		p.waiting.end()
	}
	var failure *Error
	var receiver sync.WaitGroup
	openedAt := time.Now()
	receiver.Go(func() {
		failure = s.explain(p.receive(s, pauses))
		s.cancel(nil)
	})
	isEpochOver := p.transmit(s)
	if isEpochOver {
		s.cancel(nil)
	}
	receiver.Wait()
	s.watchdog.restart(false)
	if time.Since(openedAt) > backoffMax && p.isIdle() {
		// It had no acks to prove itself by. A proxy that cuts idle streams is no outage.
		*pauses = backoff{}
	}
	if isEpochOver {
		return nil
	}
	if failure.Reason == "" && failure.Retryable {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.outbox.cut(failure)
		p.announce()
	}
	return failure
}

// transmit sends batches when they are due, until the stream or the epoch ends.
func (p *Producer) transmit(s *produceStream) (isEpochOver bool) {
	for s.ctx.Err() == nil {
		p.mu.Lock()
		if p.outbox.isEpochOver() {
			p.mu.Unlock()
			return true
		}
		b, dueAt := p.outbox.next(time.Now())
		if b == nil {
			p.mu.Unlock()
			select {
			case <-p.work:
			case <-alarm(dueAt):
			case <-s.ctx.Done():
			}
			continue
		}
		if p.outbox.unacked == 1 {
			s.uploadBytes.Store(p.outbox.firstBytes())
			s.watchdog.restart(true)
		}
		sent := b.lend()
		p.mu.Unlock()
		if s.rpc.SendMsg(encodeAppend(&sent, p.config.compression)) != nil {
			// The receiver gets the remaining acks, and the reason.
			break
		}
	}
	return false
}

// receive takes acks until the stream must be given up.
func (p *Producer) receive(s *produceStream, pauses *backoff) error {
	for {
		response, err := s.rpc.Recv()
		if err != nil {
			return err
		}
		ack := response.GetAck()
		var failure *Error
		p.mu.Lock()
		if response.GetThrottled() != nil || ack.GetThrottledMs() > 0 {
			p.outbox.renewedAt = time.Now()
		}
		if ack != nil {
			p.outbox.measure(ack, time.Now())
			failure = p.outbox.ack(ack)
			s.uploadBytes.Store(p.outbox.firstBytes())
			p.fitBatches()
		}
		if ack.GetOk() != nil {
			p.trouble, *pauses = nil, backoff{}
		}
		if update := response.GetUpdate(); update != nil {
			failure = p.update(update.PartitionCount, update.Limits)
		} else {
			s.watchdog.restart(p.outbox.unacked > 0)
		}
		if failure != nil {
			// No further batch may go out behind one that is refused.
			s.cancel(nil)
		}
		p.announce()
		// Invalid records get their result with the ack of the rest of their batch.
		hasLoss := p.outbox.unlogged != nil
		p.mu.Unlock()
		if hasLoss {
			p.logLoss()
		}
		p.logDelay(response)
		if failure != nil {
			return failure
		}
	}
}

func (p *Producer) logDelay(response *keldav1.ProduceStreamResponse) {
	delay := milliseconds(response.GetAck().GetThrottledMs())
	if response.GetThrottled() != nil {
		// It tells no time, and comes about once a second.
		delay = time.Second
	}
	p.quota.add(p.client.logger, p.topic, delay)
	if response.GetAck().GetOk() != nil {
		p.waiting.end()
	}
}

// alarm returns a channel that receives at a time, or never if that is zero.
func alarm(at time.Time) <-chan time.Time {
	if at.IsZero() {
		return nil
	}
	return time.After(time.Until(at))
}
