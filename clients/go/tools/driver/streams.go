package main

import (
	"context"
	"errors"
	"io"
	"time"

	"go.opentelemetry.io/otel/propagation"

	kelda "github.com/kelda-io/kelda/clients/go"
)

func (d *driver) producer(ctx context.Context, r *request) error {
	options := []kelda.ProducerOption{kelda.WithCompression(compressions[r.Compression])}
	options = with(options, kelda.WithLinger, duration(r.LingerMs))
	options = with(options, kelda.WithBufferBytes, r.BufferBytes)
	options = with(options, kelda.WithDeliveryTimeout, duration(r.DeliveryTimeoutMs))
	producer, err := d.client.NewProducer(ctx, r.Topic, options...)
	if err == nil {
		d.named.Store(r.Name, producer)
	}
	return err
}

func (d *driver) send(ctx context.Context, r *request, producer *kelda.Producer) object {
	ctx = propagation.TraceContext{}.Extract(ctx, propagation.MapCarrier{"traceparent": r.Traceparent})
	deliveries, errs := make([]kelda.Delivery, len(r.Records)), make([]error, len(r.Records))
	for i, record := range r.Records {
		if r.Partition != nil {
			deliveries[i], errs[i] = producer.SendTo(ctx, *r.Partition, record.native())
		} else {
			deliveries[i], errs[i] = producer.Send(ctx, record.native())
		}
	}
	d.write(object{"id": r.ID, "event": "accepted"})
	results := make([]object, len(errs))
	for i, err := range errs {
		var receipt kelda.Receipt
		if err == nil {
			receipt, err = deliveries[i].Wait(ctx)
		}
		if results[i] = (object{"partition": receipt.Partition, "offset": receipt.Offset}); err != nil {
			results[i] = object{"error": errorObject(err)}
		}
	}
	return object{"results": results}
}

type reader struct {
	*kelda.Reader
	gaps []object
}

func (d *driver) reader(ctx context.Context, r *request) (err error) {
	opened := &reader{}
	var options []kelda.ReaderOption
	if r.Follow {
		options = append(options, kelda.WithFollow())
	}
	if r.SkipGaps {
		options = append(options, kelda.WithSkipGaps(func(gap kelda.Gap) {
			opened.gaps = append(opened.gaps, object{"partition": gap.Partition, "from_offset": gap.FromOffset, "to_offset": gap.ToOffset})
		}))
	}
	switch {
	case r.Latest:
		options = append(options, kelda.WithStart(kelda.Latest()))
	case r.Offset != nil:
		options = append(options, kelda.WithStart(kelda.AtOffset(*r.Offset)))
	case r.TimestampMs != nil:
		options = append(options, kelda.WithStart(kelda.AtTime(time.UnixMilli(*r.TimestampMs))))
	case r.Position != nil:
		position, err := kelda.ParsePosition(*r.Position)
		if err != nil {
			return err
		}
		options = append(options, kelda.WithPosition(position))
	}
	if opened.Reader, err = d.client.NewReader(ctx, r.Topic, options...); err == nil {
		d.named.Store(r.Name, opened)
	}
	return err
}

func (r *reader) read(ctx context.Context, count int) object {
	r.gaps = []object{}
	records, answer := []record{}, object{}
	for range count {
		consumed, err := r.Next(ctx)
		if err != nil {
			if err != io.EOF && !errors.Is(err, kelda.ErrClosed) {
				answer["error"] = errorObject(err)
			}
			break
		}
		records = append(records, fromConsumed(consumed))
	}
	answer["records"], answer["gaps"], answer["position"] = records, r.gaps, r.Position()
	return answer
}

type member struct {
	stop context.CancelFunc
	done chan struct{}
}

// member registers a member, and returns the function that runs it.
func (d *driver) member(r *request) func() {
	modes := map[string]kelda.Mode{"log": kelda.ModeLog, "queue": kelda.ModeQueue, "queue_by_key": kelda.ModeQueueByKey}
	options := with(nil, kelda.WithConcurrency, r.Concurrency)
	options = with(options, kelda.WithSessionTimeout, duration(r.SessionTimeoutMs))
	options = with(options, kelda.WithLease, duration(r.LeaseMs))
	options = with(options, kelda.WithAttemptsMax, r.AttemptsMax)
	options = with(options, kelda.WithRetryDelay, duration(r.RetryDelayMs))
	ctx, stop := context.WithCancel(context.Background())
	m := member{stop, make(chan struct{})}
	d.named.Store(r.Name, m)
	return func() {
		defer close(m.done)
		handler := func(_ context.Context, consumed kelda.ConsumedRecord) error { return d.handle(r, consumed) }
		d.answer(r, nil, d.client.NewMember(r.Group, []string{r.Topic}, modes[r.Mode], options...).Run(ctx, handler))
	}
}

func (d *driver) handle(r *request, consumed kelda.ConsumedRecord) error {
	d.mu.Lock()
	d.lastJob++
	job := d.lastJob
	d.mu.Unlock()
	outcome := make(chan string)
	d.named.Store(job, outcome)
	d.write(object{"id": r.ID, "event": "job", "job": job, "record": fromConsumed(consumed), "attempt": consumed.Attempt})
	switch <-outcome {
	case "ack":
		return nil
	case "reject":
		return kelda.Reject(errors.New("the runner has rejected the record"))
	default:
		return errors.New("the runner has failed the record")
	}
}

func closeNamed(ctx context.Context, r *request, named any) error {
	switch named := named.(type) {
	case *kelda.Producer:
		if timeout := duration(r.TimeoutMs); timeout != nil {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, *timeout)
			defer cancel()
		}
		// The answer to `send` tells of the records that have failed.
		if err := named.Close(ctx); ctx.Err() != nil {
			return err
		}
	case *reader:
		return named.Close()
	case member:
		named.stop()
		<-named.done
	}
	return nil
}
