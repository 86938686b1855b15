package main

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"iter"

	"google.golang.org/protobuf/proto"

	kelda "github.com/kelda-io/kelda/clients/go"
)

func (d *driver) keys(ctx context.Context, r *request) (object, error) {
	kv, key := d.client.KV(r.Topic), string(r.Key)
	prefix, err := base64.StdEncoding.DecodeString(r.Prefix)
	if err != nil {
		return nil, err
	}
	switch r.Op {
	case "kv_get":
		entry, found, err := kv.Get(ctx, key)
		if !found {
			return nil, err
		}
		return object{"entry": fromEntry(entry)}, nil
	case "kv_put":
		revision, err := kv.Put(ctx, key, r.Value, writeOptions(r)...)
		return object{"revision": revision}, err
	case "kv_delete":
		revision, err := kv.Delete(ctx, key, writeOptions(r)...)
		return object{"revision": revision}, err
	case "kv_list":
		return collect(kv.List(ctx, string(prefix)))
	case "kv_revisions":
		return collect(kv.Revisions(ctx, key, *cmp.Or(r.After, proto.Int64(-1))))
	default:
		w := &watch{}
		ctx, w.stop = context.WithCancel(ctx)
		events := kv.WatchPrefix(ctx, string(prefix))
		if r.Key != nil {
			events = kv.Watch(ctx, key)
		}
		// The end of the context ends the stream.
		w.pull, _ = iter.Pull2(events)
		d.named.Store(r.Name, w)
		return nil, nil
	}
}

func writeOptions(r *request) []kelda.WriteOption {
	options := with(nil, kelda.IfRevision, r.IfRevision)
	options = with(options, kelda.WithTTL, duration(r.TTLMs))
	if r.IfAbsent {
		options = append(options, kelda.IfAbsent())
	}
	if r.IfPresent {
		options = append(options, kelda.IfPresent())
	}
	return append(options, kelda.WithHeaders(record{Headers: r.Headers}.native().Headers...))
}

func fromEntry(entry kelda.Entry) object {
	r := fromRecord(entry.Record)
	return object{"key": r.Key, "value": r.Value, "headers": r.Headers, "revision": entry.Revision, "expired": entry.Expired}
}

func collect(all iter.Seq2[kelda.Entry, error]) (object, error) {
	entries := []object{}
	for entry, err := range all {
		if err != nil {
			return nil, err
		}
		entries = append(entries, fromEntry(entry))
	}
	return object{"entries": entries}, nil
}

type watch struct {
	pull func() (kelda.KeyEvent, error, bool)
	stop context.CancelFunc
}

func (w *watch) next() (object, error) {
	switch event, err, isOpen := w.pull(); {
	case !isOpen || errors.Is(err, context.Canceled) || errors.Is(err, kelda.ErrClosed):
		return nil, nil
	case event.Current:
		return object{"current": true}, nil
	default:
		return object{"entry": fromEntry(event.Entry)}, err
	}
}

func tableState(table *kelda.Table, key []byte) (object, error) {
	isCurrent := table.IsCurrent()
	state, err := collect(table.All())
	if err != nil {
		return nil, err
	}
	state["current"] = isCurrent
	if state["size"], err = table.Len(); err != nil {
		return nil, err
	}
	entry, found, err := table.Get(string(key))
	if found && key != nil {
		state["value"] = entry.Value
	}
	return state, err
}

func (d *driver) table(ctx context.Context, r *request, named any) (object, error) {
	switch r.Op {
	case "table":
		table, err := d.client.NewTable(ctx, r.Topic)
		if err == nil {
			d.named.Store(r.Name, table)
		}
		return nil, err
	case "table_sync":
		return nil, named.(*kelda.Table).Sync(ctx)
	case "table_state":
		return tableState(named.(*kelda.Table), r.Key)
	case "compact_topic":
		_, err := d.client.Admin().CompactTopic(ctx, r.Topic)
		return nil, err
	default:
		described, err := d.client.Admin().DescribeTable(ctx, r.Topic)
		var partitions []object
		for _, p := range described.GetPartitions() {
			partitions = append(partitions, object{
				"compacting": p.Compacting, "compacted_offset": p.CompactedOffset, "tombstone_horizon": p.TombstoneHorizon,
			})
		}
		return object{"partitions": partitions}, err
	}
}
