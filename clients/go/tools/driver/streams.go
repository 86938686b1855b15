package main

import (
	"context"
	"errors"
	"io"
	"time"

	"go.opentelemetry.io/otel/propagation"

	kelda "github.com/kelda-io/kelda/clients/go"
	"github.com/kelda-io/kelda/clients/go/keldatest"
)

func (d *driver) producer(ctx context.Context, r *request) error {
	options := []kelda.ProducerOption{kelda.WithCompression(compressions[r.Compression])}
	options = with(options, kelda.WithLinger, duration(r.LingerMs))
	options = with(options, kelda.WithBufferBytes, r.BufferBytes)
	options = with(options, kelda.WithBatchBytes, r.BatchBytes)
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

func (d *driver) append(ctx context.Context, r *request) (object, error) {
	ctx = propagation.TraceContext{}.Extract(ctx, propagation.MapCarrier{"traceparent": r.Traceparent})
	options := with(nil, kelda.WithPartition, r.Partition)
	options = with(options, kelda.WithIdempotencyKey, r.IdempotencyKey)
	options = with(options, kelda.WithExpectedOffset, r.ExpectedOffset)
	var records []kelda.Record
	for _, record := range r.Records {
		records = append(records, record.native())
	}
	return appendedObject(d.client.Append(ctx, r.Topic, records, options...))
}

func appendedObject(appended kelda.Appended, err error) (object, error) {
	var results []object
	for _, receipt := range appended.Receipts {
		results = append(results, object{"partition": receipt.Partition, "offset": receipt.Offset})
	}
	return object{"results": results, "duplicate": appended.Duplicate}, err
}

func sendAndForget(ctx context.Context, r *request, producer *kelda.Producer) error {
	for _, record := range r.Records {
		if _, err := producer.Send(ctx, record.native()); err != nil {
			return err
		}
	}
	return nil
}

type reader struct {
	*kelda.Reader
	gaps []object
}

func (d *driver) reader(ctx context.Context, r *request) (err error) {
	opened := &reader{}
	options := with(nil, kelda.WithFilter, r.Filter)
	if r.Follow {
		options = append(options, kelda.WithFollow())
	}
	if r.SkipDamaged {
		options = append(options, kelda.WithSkipDamaged())
	}
	if r.SkipGaps {
		options = append(options, kelda.WithSkipGaps(func(gap kelda.Gap) {
			told := object{"partition": gap.Partition, "from_offset": gap.FromOffset, "to_offset": gap.ToOffset}
			if gap.DeletionsMissed {
				told["deletions_missed"] = true
			}
			opened.gaps = append(opened.gaps, told)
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

func closeNamed(ctx context.Context, r *request, named any) error {
	switch named := named.(type) {
	case *kelda.Producer:
		if timeout := duration(r.TimeoutMs); timeout != nil {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, *timeout)
			defer cancel()
		}
		return named.Close(ctx)
	case *keldatest.Broker:
		named.Close()
	case *reader:
		return named.Close()
	case *kelda.Table:
		return named.Close()
	case *watch:
		named.stop()
	case member:
		named.stop()
		return <-named.unseen
	}
	return nil
}
