package main

import (
	"context"

	kelda "github.com/kelda-io/kelda/clients/go"
	"github.com/kelda-io/kelda/clients/go/keldav1"
)

type output struct {
	record
	Topic string
}

func (r *request) outputs() (all []kelda.Output) {
	for _, o := range r.Outputs {
		all = append(all, kelda.Output{Topic: o.Topic, Record: o.native(), Partition: o.Partition})
	}
	return all
}

func (d *driver) transact(ctx context.Context, r *request) (object, error) {
	t := kelda.Transaction{Outputs: r.outputs()}
	if r.IdempotencyKey != nil {
		t.IdempotencyKey = *r.IdempotencyKey
	}
	if r.ExpectedOffset != nil {
		end := &keldav1.TransactCondition_IfEndOffset{IfEndOffset: *r.ExpectedOffset}
		t.Conditions = []*keldav1.TransactCondition{{Topic: r.Topic, Partition: new(int32), Condition: end}}
	}
	return appendedObject(d.client.Transact(ctx, t))
}

func (d *driver) addJob(ctx context.Context, r *request) (object, error) {
	job, err := d.client.AddJob(ctx, kelda.UniqueJob{Topic: r.Topic, Group: r.Group, UniqueKey: r.Name, Record: r.Records[0].native()})
	return object{"added": job.GetAdded(), "offset": job.GetOffset()}, err
}

func schedule(ctx context.Context, admin kelda.Admin, r *request) (_ object, err error) {
	switch r.Kind {
	case "put":
		config := &keldav1.ScheduleConfig{Cron: r.Text, Record: &keldav1.LogRecord{}}
		_, err = admin.PutSchedule(ctx, &keldav1.PutScheduleRequest{Topic: r.Topic, Name: r.Name, Config: config})
	case "pause":
		_, err = admin.PauseSchedule(ctx, &keldav1.PauseScheduleRequest{Topic: r.Topic, Name: r.Name})
	default:
		err = admin.DeleteSchedule(ctx, r.Topic, r.Name)
	}
	paused := []bool{}
	for listed, err := range admin.ListSchedules(ctx, r.Topic) {
		if err != nil {
			return nil, err
		}
		paused = append(paused, listed.GetPaused())
	}
	return object{"paused": paused}, err
}
