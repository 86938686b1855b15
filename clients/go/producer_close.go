package kelda

import (
	"context"
	"fmt"
	"sync/atomic"
)

// loss sums up failed records.
type loss struct {
	first, last *Error
	records     atomic.Int64
}

// add starts a loss if l is nil.
func (l *loss) add(records int, err *Error) *loss {
	if l == nil {
		l = &loss{}
	}
	l.first, l.last = worse(l.first, err), worse(err, l.last)
	l.records.Add(int64(records))
	return l
}

// worse returns a, unless that is nil or only b is about valid records. Programs go on after an invalid record, so its error
// must not stand for the loss of valid ones.
func worse(a, b *Error) *Error {
	if a == nil || b != nil && a.Reason == ErrInvalidRecord && b.Reason != ErrInvalidRecord {
		return b
	}
	return a
}

// Flush sends all records at once, and waits until those that were sent before the call have their results. It returns the
// error of ctx, or otherwise the first failure of a record that it has waited for, or that no earlier Flush has returned.
// That is [ErrInvalidRecord] only if all those records are invalid.
func (p *Producer) Flush(ctx context.Context) error {
	// A concurrent Flush may take the failure from the outbox first.
	var failure *Error
	for _, b := range p.press() {
		if err := b.wait(ctx); err != nil {
			return err
		}
		failure = worse(failure, b.failure())
	}
	if lost := p.take(&p.outbox.unflushed); lost != nil {
		return worse(lost.first, failure)
	}
	return failure.orNil()
}

// Close takes no more records, flushes, and returns the error of [Producer.Flush]. When ctx ends, the records that are left
// fail with [ErrClosed]. A second call does no harm.
func (p *Producer) Close(ctx context.Context) error {
	p.refuse()
	err := p.Flush(ctx)
	p.halt()
	return err
}

// closeWithClient is like Close, but fails only for records whose error no caller has seen.
func (p *Producer) closeWithClient(ctx context.Context) error {
	p.refuse()
	for _, b := range p.press() {
		if b.wait(ctx) != nil {
			break
		}
	}
	p.halt()
	lost := p.take(&p.outbox.unflushed)
	if lost == nil {
		return nil
	}
	unseen, told := lost.records.Load(), *lost.last
	if unseen == 0 {
		return nil
	}
	told.Message = fmt.Sprintf("%d of the records for %s may not be stored: %s", unseen, p.topic, told.Message)
	return &told
}

// press ends the linger, and returns the batches without a result.
func (p *Producer) press() []*batch {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.outbox.press()
	p.wake()
	return p.outbox.batches()
}

func (p *Producer) refuse() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.ending = closedError("producer")
	p.announce()
}

// halt fails the records that are left.
func (p *Producer) halt() {
	p.stop(ending{closedError("producer")})
	<-p.done
	p.client.producers.remove(p)
}

// take empties a field of the outbox.
func (p *Producer) take(field **loss) (lost *loss) {
	p.mu.Lock()
	defer p.mu.Unlock()
	lost, *field = *field, nil
	return lost
}

// logLoss logs failed records, since a deferred Close drops its error. It logs without mu, which would hold up all senders.
func (p *Producer) logLoss() {
	p.logging.Lock()
	defer p.logging.Unlock()
	if lost := p.take(&p.outbox.unlogged); lost != nil {
		p.client.logger.Error("kelda: records may not be stored", "topic", p.topic, "records", lost.records.Load(), "error", lost.first)
	}
}
