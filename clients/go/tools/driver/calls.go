package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	statuspb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/protobuf/proto"

	kelda "github.com/kelda-io/kelda/clients/go"
	"github.com/kelda-io/kelda/clients/go/internal/defaults"
	"github.com/kelda-io/kelda/clients/go/keldatest"
	"github.com/kelda-io/kelda/clients/go/keldav1"
)

var compressions = map[string]kelda.Compression{
	"":     kelda.CompressionNone,
	"none": kelda.CompressionNone,
	"lz4":  kelda.CompressionLZ4,
	"zstd": kelda.CompressionZstd,
	"gzip": kelda.CompressionGzip,
}

var schemas = map[string]*keldav1.Schema{"Header": kelda.SchemaOf(&keldav1.Header{}), "Topic": kelda.SchemaOf(&keldav1.Topic{})}

func (d *driver) connect(r *request) (err error) {
	options := with(nil, kelda.WithTimeout, duration(r.TimeoutMs))
	if r.FromEnv {
		d.client, err = kelda.NewClientFromEnv(options...)
		return err
	}
	options = append(options, kelda.WithTokenFile(r.TokenFile))
	if r.CAFile != "" {
		options = append(options, kelda.WithCAFile(r.CAFile))
	}
	if r.CertFile != "" {
		options = append(options, kelda.WithClientCertificate(r.CertFile, r.KeyFile))
	}
	d.client, err = kelda.NewClient(r.Servers, options...)
	return err
}

func (d *driver) run(ctx context.Context, r *request) (object, error) {
	named, _ := d.named.Load(r.Name)
	switch r.Op {
	case "partition", "pack", "unpack", "decode_error", "parse_position":
		return vector(r)
	case "defaults":
		return object{
			"timeout_ms":          defaults.Timeout.Milliseconds(),
			"linger_ms":           nil,
			"batch_bytes":         defaults.BatchBytes,
			"buffer_bytes":        defaults.BufferBytes,
			"delivery_timeout_ms": defaults.DeliveryTimeout.Milliseconds(),
			"concurrency":         defaults.Concurrency,
			"extension_limit_ms":  defaults.ExtensionLimit.Milliseconds(),
		}, nil
	case "start_broker":
		broker, err := keldatest.Start(ctx, r.Binary)
		if err != nil {
			return nil, err
		}
		d.named.Store(r.Name, broker)
		return object{"address": broker.Address}, nil
	case "producer":
		return nil, d.producer(ctx, r)
	case "send":
		return d.send(ctx, r, named.(*kelda.Producer)), nil
	case "append":
		return d.append(ctx, r)
	case "transact":
		return d.transact(ctx, r)
	case "add_job":
		return d.addJob(ctx, r)
	case "schedule":
		return schedule(ctx, d.client.Admin(), r)
	case "send_and_forget":
		return nil, sendAndForget(ctx, r, named.(*kelda.Producer))
	case "send_value":
		return nil, sendValue(ctx, r, named.(*kelda.Producer))
	case "wrong_calls":
		return d.wrongCalls(ctx, r, named.(*kelda.Producer)), nil
	case "flush":
		// The answer to `send` tells of the records that have failed.
		_ = named.(*kelda.Producer).Flush(ctx)
		return nil, nil
	case "reader":
		return nil, d.reader(ctx, r)
	case "read":
		return named.(*reader).read(ctx, r.Count), nil
	case "read_value":
		return named.(*reader).readValue(ctx, r.Format)
	case "kv_get", "kv_put", "kv_delete", "kv_list", "kv_revisions", "watch":
		return d.keys(ctx, r)
	case "watch_next":
		return named.(*watch).next()
	case "table", "table_sync", "table_state", "compact_topic", "describe_table":
		return d.table(ctx, r, named)
	case "finish":
		outcome, _ := d.named.LoadAndDelete(r.Job)
		outcome.(chan *request) <- r
		return nil, nil
	case "close_client":
		return nil, d.closeClient()
	case "close":
		return nil, closeNamed(ctx, r, named)
	default:
		return administer(ctx, d.client.Admin(), r)
	}
}

func vector(r *request) (object, error) {
	switch r.Op {
	case "partition":
		return object{"partition": kelda.PartitionForKey(r.Key, r.Partitions)}, nil
	case "pack":
		var records []kelda.Record
		for _, record := range r.Records {
			records = append(records, record.native())
		}
		batch, err := kelda.Pack(records, compressions[r.Compression])
		if err != nil {
			return nil, err
		}
		encoded, err := proto.Marshal(batch)
		return object{"batch": encoded}, err
	case "unpack":
		var batch keldav1.RecordBatch
		if err := proto.Unmarshal(r.Batch, &batch); err != nil {
			return nil, err
		}
		unpacked, err := kelda.Unpack(&batch)
		records := []record{}
		for _, native := range unpacked {
			records = append(records, fromRecord(native))
		}
		return object{"records": records}, err
	case "decode_error":
		var encoded statuspb.Status
		if err := proto.Unmarshal(r.Status, &encoded); err != nil {
			return nil, err
		}
		return errorObject(kelda.ErrorFromStatus(&encoded)), nil
	default:
		position, err := kelda.ParsePosition(*r.Position)
		offsets := [][2]int64{}
		for _, partition := range slices.Sorted(maps.Keys(position.Offsets)) {
			offsets = append(offsets, [2]int64{int64(partition), position.Offsets[partition]})
		}
		return object{"topic_id": position.TopicID, "offsets": offsets, "position": position}, err
	}
}

func administer(ctx context.Context, admin kelda.Admin, r *request) (object, error) {
	kind := keldav1.QuotaKind_value["QUOTA_KIND_"+strings.ToUpper(strings.ReplaceAll(r.Kind, "-", "_"))]
	quota := &keldav1.QuotaKey{Scope: keldav1.QuotaScope_QUOTA_SCOPE_TOPIC, Name: &r.Topic, Kind: keldav1.QuotaKind(kind)}
	names := []string{}
	switch r.Op {
	case "create_topic":
		request := &keldav1.CreateTopicRequest{Name: r.Topic, PartitionCount: r.Partitions, ReplicationFactor: r.ReplicationFactor}
		request.Schema, request.IfNotExists = schemas[r.Schema], r.IfNotExists
		topic, err := admin.CreateTopic(ctx, request)
		return object{"partitions": topic.GetPartitionCount()}, err
	case "create_group":
		return createGroup(ctx, admin, r)
	case "update_group":
		request := &keldav1.UpdateGroupRequest{Group: r.Group, Filter: r.Filter, Undeclare: r.Undeclare, ValidateOnly: r.ValidateOnly}
		group, err := admin.UpdateGroup(ctx, request)
		return object{"declared": append(names, group.GetDeclared()...)}, err
	case "update_schema":
		return updateSchema(ctx, admin, r)
	case "get_schema":
		found, err := admin.GetSchema(ctx, &keldav1.GetSchemaRequest{Topic: r.Topic})
		return object{"message": found.GetCurrent().GetMessageName()}, err
	case "list_schema_versions":
		versions, err := admin.ListSchemaVersions(ctx, r.Topic)
		return object{"versions": len(versions)}, err
	case "delete_schema":
		_, err := admin.DeleteSchemaWith(ctx, &keldav1.DeleteSchemaRequest{Topic: r.Topic, Force: r.Force})
		return nil, err
	case "get_topic":
		topic, err := admin.GetTopic(ctx, r.Topic)
		return object{"partitions": topic.GetPartitionCount()}, err
	case "list_topics":
		for topic, err := range admin.ListTopics(ctx, r.Prefix) {
			if err != nil {
				return nil, err
			}
			names = append(names, topic.Name)
		}
		return object{"topics": names}, nil
	case "delete_topic":
		return nil, admin.DeleteTopic(ctx, r.Topic)
	case "describe_group":
		group, err := admin.DescribeGroup(ctx, r.Group)
		var lag int64
		for _, partition := range group.GetPartitions() {
			lag += partition.GetPosition().GetLagRecords()
		}
		return object{"members": len(group.GetMembers()), "lag": lag}, err
	case "set_quota":
		return nil, admin.SetQuota(ctx, quota, r.PerSecond)
	case "delete_quota":
		return nil, admin.DeleteQuota(ctx, quota)
	case "list_nodes":
		nodes, err := admin.ListNodes(ctx)
		for _, node := range nodes {
			names = append(names, node.Name)
		}
		return object{"nodes": names}, err
	default:
		return nil, fmt.Errorf("the operation %q is not known", r.Op)
	}
}

func createGroup(ctx context.Context, admin kelda.Admin, r *request) (object, error) {
	request := &keldav1.CreateGroupRequest{
		Group: r.Group, Topics: &keldav1.GroupTopics{Names: []string{r.Topic}}, Filter: r.Filter, IfNotExists: r.IfNotExists,
	}
	if r.Mode != "" {
		mode, err := kelda.ParseMode(r.Mode)
		if err != nil {
			return nil, err
		}
		request.Mode = keldav1.GroupMode(mode)
	}
	if r.LeaseMs != nil || r.AttemptsMax != nil {
		request.Config = &keldav1.QueueConfig{AttemptsMax: r.AttemptsMax}
	}
	if r.LeaseMs != nil {
		request.Config.LeaseMs = proto.Int32(int32(*r.LeaseMs))
	}
	made, err := admin.CreateGroup(ctx, request)
	return object{"created": made.GetCreated(), "declared": append([]string{}, made.GetGroup().GetDeclared()...)}, err
}

func updateSchema(ctx context.Context, admin kelda.Admin, r *request) (object, error) {
	request := &keldav1.UpdateSchemaRequest{Topic: r.Topic, Schema: schemas[r.Schema], Force: r.Force, RevertToVersion: r.RevertToVersion}
	updated, err := admin.UpdateSchema(ctx, request)
	dependents := []string{}
	for _, dependent := range updated.GetDependents().GetGroups() {
		dependents = append(dependents, dependent.GetGroup())
	}
	return object{"version": updated.GetCurrent().GetVersion(), "dependents": dependents}, err
}
