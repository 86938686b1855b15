package main

import (
	"context"
	"errors"
	"strings"

	kelda "github.com/kelda-io/kelda/clients/go"
)

type member struct {
	stop context.CancelFunc
	// unseen gets the result of an unwatched member, and is closed when Run has returned.
	unseen chan error
}

// member registers a member, and returns the function that runs it.
func (d *driver) member(r *request) func() {
	ctx, stop := context.WithCancel(context.Background())
	m := member{stop, make(chan error, 1)}
	d.named.Store(r.Name, m)
	return func() {
		defer close(m.unseen)
		if r.Unwatched {
			d.answer(r, nil, nil)
			m.unseen <- d.runMember(ctx, r)
		} else {
			d.answer(r, nil, d.runMember(ctx, r))
		}
	}
}

func (d *driver) runMember(ctx context.Context, r *request) error {
	mode, err := kelda.ParseMode(r.Mode)
	if err != nil {
		return err
	}
	options := with(nil, kelda.WithConcurrency, r.Concurrency)
	options = with(options, kelda.WithSessionTimeout, duration(r.SessionTimeoutMs))
	options = with(options, kelda.WithLease, duration(r.LeaseMs))
	options = with(options, kelda.WithAttemptsMax, r.AttemptsMax)
	options = with(options, kelda.WithRetryDelay, duration(r.RetryDelayMs))
	options = with(options, kelda.WithProcessingTimeout, duration(r.ProcessingTimeoutMs))
	options = with(options, kelda.WithRevokeTimeout, duration(r.RevokeTimeoutMs))
	options = with(options, kelda.WithExtensionLimit, duration(r.ExtensionLimitMs))
	options = with(options, kelda.WithInstanceID, r.InstanceID)
	options = with(options, kelda.WithPrefetch, r.PrefetchRecords)
	options = with(options, kelda.WithGroupFilter, r.Filter)
	if r.FollowDeclaredFilter {
		options = append(options, kelda.WithFollowDeclaredFilter())
	}
	if mode == kelda.ModeLog {
		options = append(options, kelda.WithAssignHandler(d.tell(r, "assigned")), kelda.WithRevokeHandler(d.tell(r, "revoked")))
	}
	m := d.client.NewMember(r.Group, []string{r.Topic}, mode, options...)
	batch := func(ctx context.Context, all []kelda.ConsumedRecord) ([]kelda.Output, error) {
		return d.handle(ctx, r, all...)
	}
	single := func(ctx context.Context, one kelda.ConsumedRecord) ([]kelda.Output, error) {
		return d.handle(ctx, r, one)
	}
	switch {
	case r.Transform && r.BatchRecords != nil:
		err = m.TransformBatch(ctx, *r.BatchRecords, batch)
	case r.Transform:
		err = m.Transform(ctx, single)
	case r.BatchRecords != nil:
		err = m.RunBatch(ctx, *r.BatchRecords, withoutOutputs(batch))
	default:
		err = m.Run(ctx, withoutOutputs(single))
	}
	if errors.Is(err, kelda.ErrClosed) {
		// This is how Run tells of close_client.
		return nil
	}
	return err
}

func withoutOutputs[Input any](handler func(context.Context, Input) ([]kelda.Output, error)) func(context.Context, Input) error {
	return func(ctx context.Context, input Input) error {
		_, err := handler(ctx, input)
		return err
	}
}

func (d *driver) tell(r *request, event string) kelda.AssignmentHandler {
	return func(_ context.Context, partitions []kelda.Assignment) error {
		var numbers []int32
		for _, assignment := range partitions {
			numbers = append(numbers, assignment.Partition)
		}
		d.write(object{"id": r.ID, "event": event, "partitions": numbers})
		return nil
	}
}

func (d *driver) handle(ctx context.Context, r *request, consumed ...kelda.ConsumedRecord) ([]kelda.Output, error) {
	d.mu.Lock()
	d.lastJob++
	job := d.lastJob
	d.mu.Unlock()
	finished := make(chan *request)
	d.named.Store(job, finished)
	d.write(jobEvent(r, job, consumed))
	defer context.AfterFunc(kelda.StopContext(ctx), func() { d.write(object{"id": r.ID, "event": "stop", "job": job}) })()
	failure := errors.New("the runner has failed the record")
	switch finish := <-finished; {
	case finish.Outcome == "ack":
		return finish.outputs(), nil
	case finish.Outcome == "reject":
		return nil, kelda.Reject(errors.New("the runner has rejected the record"))
	case finish.DelayMs != nil:
		return nil, kelda.RetryAfter(*duration(finish.DelayMs), failure)
	default:
		return nil, failure
	}
}

func jobEvent(r *request, job int, consumed []kelda.ConsumedRecord) object {
	first := consumed[0]
	event := object{"id": r.ID, "event": "job", "job": job, "record": fromConsumed(first), "attempt": first.Attempt}
	if first.Epoch != 0 {
		event["epoch"] = first.Epoch
	}
	if first.LastCause != 0 {
		event["last_cause"] = strings.ToLower(strings.TrimPrefix(first.LastCause.String(), "REDELIVERY_CAUSE_"))
	}
	if r.BatchRecords != nil {
		var records []record
		for _, each := range consumed {
			records = append(records, fromConsumed(each))
		}
		event["records"] = records
	}
	return event
}

// closeClient adds the errors of unwatched members, which only their Run returns.
func (d *driver) closeClient() error {
	err := d.client.Close()
	for _, named := range d.named.Range {
		if m, ok := named.(member); ok {
			err = errors.Join(err, <-m.unseen)
		}
	}
	return err
}
