package main

import (
	"context"

	kelda "github.com/kelda-io/kelda/clients/go"
	"github.com/kelda-io/kelda/clients/go/keldav1"
)

type document struct {
	Text string `json:"text"`
}

func sendValue(ctx context.Context, r *request, producer *kelda.Producer) (err error) {
	record := kelda.TextRecord(r.Text)
	switch r.Format {
	case "json":
		record, err = kelda.JSONRecord(document{r.Text})
	case "protobuf":
		record, err = kelda.ProtoRecord(&keldav1.Header{Key: r.Text})
	}
	if err == nil {
		_, err = producer.Produce(ctx, record)
	}
	return err
}

func (r *reader) readValue(ctx context.Context, format string) (object, error) {
	record, err := r.Next(ctx)
	if err != nil {
		return nil, err
	}
	var value document
	switch format {
	case "json":
		err = record.DecodeJSON(&value)
	case "protobuf":
		var header keldav1.Header
		err = record.DecodeProto(&header)
		value.Text = header.Key
	default:
		value.Text, err = record.Text()
	}
	return object{"text": value.Text}, err
}

func (d *driver) wrongCalls(ctx context.Context, r *request, producer *kelda.Producer) object {
	var calls []object
	note := func(call string, err error) {
		outcome := object{"call": call}
		if err != nil {
			outcome["error"] = errorObject(err)
		}
		calls = append(calls, outcome)
	}
	_, err := producer.SendTo(ctx, -1, kelda.TextRecord("wrong"))
	note("a negative partition", err)
	_, err = d.client.NewProducer(ctx, r.Topic, nil)
	note("a nil option", err)
	_, err = kelda.ProtoRecord(nil)
	note("a nil message", err)
	note("a nil handler", d.client.NewMember(r.Topic, []string{r.Topic}, kelda.ModeQueue).Run(ctx, nil))
	return object{"calls": calls}
}
