package kelda

import "context"

// revival is one attempt of a refused producer to open a stream. Concurrent sends share it.
type revival struct {
	// done is closed after refusal is set, which stays nil unless the broker has refused again.
	done    chan struct{}
	refusal *Error
}

// suspend fails all records with the final error of a stream.
func (p *Producer) suspend(refusal *Error) {
	p.client.logger.Warn("kelda: the producer is refused, and its next send tries again", "topic", p.topic, "error", refusal)
	defer p.logLoss()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.refusal.Store(refusal)
	p.trouble = nil
	p.outbox.abandon(refusal)
	p.announce()
}

// revive lets a send wait for the next attempt of a refused producer.
func (p *Producer) revive(ctx context.Context) *Error {
	p.mu.Lock()
	if p.ending != nil || p.refusal.Load() == nil {
		defer p.mu.Unlock()
		return p.ending
	}
	if p.revival == nil {
		p.revival = &revival{done: make(chan struct{})}
		p.wake()
	}
	attempt := p.revival
	p.mu.Unlock()
	select {
	case <-attempt.done:
		return attempt.refusal
	case <-p.done:
		return closedError("producer")
	case <-ctx.Done():
		return contextError(ctx)
	}
}

// awaitRevival makes an attempt whenever a send asks for one, until the broker no longer refuses, or ctx ends.
func (p *Producer) awaitRevival(ctx context.Context) (*produceStream, *Error) {
	for {
		select {
		case <-p.work:
		case <-ctx.Done():
			return nil, contextError(ctx)
		}
		p.mu.Lock()
		attempt := p.revival
		p.mu.Unlock()
		if attempt == nil {
			continue
		}
		stream, err := p.open(ctx)
		if err != nil && !err.Retryable {
			attempt.refusal = err
		}
		p.mu.Lock()
		p.revival = nil
		p.refusal.Store(attempt.refusal)
		p.mu.Unlock()
		close(attempt.done)
		if attempt.refusal == nil {
			return stream, err
		}
	}
}
