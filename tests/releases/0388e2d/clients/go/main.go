// A program of the release 0388e2d. It never changes, and must compile and pass with every later library.
package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"iter"
	"log"
	"log/slog"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"go.opentelemetry.io/otel/trace/noop"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/fieldmaskpb"

	kelda "github.com/kelda-io/kelda/clients/go"
	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// The partition of the key, among three.
const key, partition = "otto", int32(2)

var (
	topic        = fmt.Sprint("go-release-", time.Now().UnixNano())
	compressions = []kelda.Compression{kelda.CompressionNone, kelda.CompressionLZ4, kelda.CompressionZstd, kelda.CompressionGzip}
)

func main() {
	log.SetFlags(log.Lshortfile)
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	servers := []string{os.Getenv("KELDA_SERVER")}
	client := must(kelda.NewClient(servers, kelda.WithTimeout(time.Minute), kelda.WithToken("secret"),
		kelda.WithLogger(slog.New(slog.DiscardHandler)), kelda.WithTracerProvider(noop.NewTracerProvider())))
	withoutABroker(servers)
	topics(ctx, client.Admin())
	produce(ctx, client)
	position := read(ctx, client)
	logMember(ctx, client)
	purge := &keldav1.PurgeDeadLettersRequest{Group: queue(ctx, client, kelda.ModeQueueByKey)}
	equal(must(client.Admin().PurgeDeadLetters(ctx, purge)), 1)
	resumeAndTrim(ctx, client, position, queue(ctx, client, kelda.ModeQueue))
	cluster(ctx, client.Admin())
	equal(client.Admin().DeleteTopic(ctx, topic), nil)
	equal(client.Close(), nil)
	_, err := client.Admin().GetTopic(ctx, topic)
	equal(errors.Is(err, kelda.ErrClosed), true)
	fmt.Println("the program of 0388e2d has passed")
}

func record(offset int) kelda.Record {
	return kelda.Record{
		Key:       []byte(key),
		Value:     []byte(strings.Repeat(fmt.Sprint(offset), 400)),
		Headers:   []kelda.Header{{Key: "h", Value: []byte("v")}},
		Timestamp: time.UnixMilli(1_800_000_000_000 + int64(offset)),
	}
}

func withoutABroker(servers []string) {
	equal(kelda.PartitionForKey([]byte(key), 3), partition)
	unpacked := must(kelda.Unpack(must(kelda.Pack([]kelda.Record{record(0)}, kelda.CompressionZstd))))
	equal(unpacked[0].Value, record(0).Value)
	equal(status.Code(kelda.ErrorFromStatus(status.New(codes.Unavailable, "gone").Proto())), codes.Unavailable)
	equal(must(kelda.NewClient(servers, kelda.WithTLS(&tls.Config{}))).Close(), nil)
	for _, missing := range []kelda.ClientOption{
		kelda.WithCAFile("missing"), kelda.WithClientCertificate("missing", "missing"), kelda.WithTokenFile("missing"),
	} {
		_, err := kelda.NewClient(servers, missing)
		equal(status.Code(err), codes.InvalidArgument)
	}
}

func topics(ctx context.Context, admin kelda.Admin) {
	create := &keldav1.CreateTopicRequest{Name: topic, PartitionCount: 2, ReplicationFactor: 1}
	id := must(admin.CreateTopic(ctx, create)).GetId()
	equal(must(admin.AddPartitions(ctx, topic, 3)).PartitionCount, 3)
	bytes := int64(1 << 30)
	must(admin.UpdateTopic(ctx, &keldav1.UpdateTopicRequest{
		Name:       topic,
		Config:     &keldav1.TopicConfig{RetentionBytes: &bytes},
		UpdateMask: &fieldmaskpb.FieldMask{Paths: []string{"retention_bytes"}},
	}))
	equal(must(admin.GetTopic(ctx, topic)).Config.GetRetentionBytes(), bytes)
	equal(all(admin.ListTopics(ctx, topic))[0].Id, id)
	_, err := admin.CreateTopic(ctx, create)
	var failure *kelda.Error
	equal(errors.Is(err, kelda.ErrTopicExists) && errors.As(err, &failure), true)
	equal([]any{failure.Code, failure.Reason, failure.Metadata["topic"]}, []any{codes.AlreadyExists, kelda.Reason("TOPIC_EXISTS"), topic})
	equal(!failure.Retryable && failure.RetryAfter == 0 && failure.Message != "", true)
}

func produce(ctx context.Context, client *kelda.Client) {
	for offset, compression := range compressions {
		options := []kelda.ProducerOption{
			kelda.WithCompression(compression), kelda.WithLinger(time.Millisecond), kelda.WithBatchBytes(4096),
			kelda.WithBufferBytes(1 << 20), kelda.WithDeliveryTimeout(time.Minute),
		}
		var producer *kelda.Producer = must(client.NewProducer(ctx, topic, options...))
		var delivery kelda.Delivery = must(producer.Send(ctx, record(offset)))
		equal(producer.Flush(ctx), nil)
		<-delivery.Done()
		equal(must(delivery.Wait(ctx)), kelda.Receipt{Partition: partition, Offset: int64(offset)})
		equal(producer.Close(ctx), nil)
	}
}

func offsets(ctx context.Context, client *kelda.Client, start kelda.Start, options ...kelda.ReaderOption) (found []int64) {
	var reader *kelda.Reader = must(client.NewReader(ctx, topic, append(options, kelda.WithStart(start), kelda.WithPartitions(partition))...))
	defer reader.Close()
	for _, each := range all(reader.Records(ctx)) {
		found = append(found, each.Offset)
	}
	return found
}

func read(ctx context.Context, client *kelda.Client) kelda.Position {
	reader := must(client.NewReader(ctx, topic))
	records := all(reader.Records(ctx))
	equal(len(records), 4)
	for offset, got := range records {
		want := record(offset)
		equal([]any{got.Topic, got.Partition, got.Offset}, []any{topic, partition, int64(offset)})
		equal([]any{got.Record.Key, got.Value, got.Headers}, []any{want.Key, want.Value, want.Headers})
		header, has := got.Header("h")
		equal(has && string(header) == "v" && got.Timestamp.Equal(want.Timestamp) && got.TraceContext(ctx) != nil, true)
	}
	position := must(kelda.ParsePosition(reader.Position().String()))
	equal(reader.Close(), nil)
	var saved kelda.Position
	equal(saved.UnmarshalText(must(position.MarshalText())), nil)
	equal(saved, kelda.Position{TopicID: position.TopicID, Offsets: map[int32]int64{0: 0, 1: 0, 2: 4}})
	equal(offsets(ctx, client, kelda.AtOffset(2)), []int64{2, 3})
	equal(offsets(ctx, client, kelda.AtTime(record(3).Timestamp)), []int64{3})
	equal(offsets(ctx, client, kelda.Latest()), nil)
	latest := &keldav1.StartPosition{Position: &keldav1.StartPosition_Boundary{Boundary: keldav1.Boundary_BOUNDARY_LATEST}}
	equal(must(client.Admin().ListOffsets(ctx, &keldav1.ListOffsetsRequest{Topic: topic, Position: latest})).Offsets[partition].Offset, 4)
	return position
}

// handle runs a member until its handler has had so many records, and returns their offsets and attempts.
func handle(ctx context.Context, member *kelda.Member, count int, handler kelda.Handler) (seen []string) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var mu sync.Mutex
	equal(member.Run(ctx, func(ctx context.Context, record kelda.ConsumedRecord) error {
		mu.Lock()
		defer mu.Unlock()
		if seen = append(seen, fmt.Sprint(record.Offset, "/", record.Attempt)); len(seen) == count {
			stop()
		}
		return handler(ctx, record)
	}), nil)
	return seen
}

func logMember(ctx context.Context, client *kelda.Client) {
	admin, group := client.Admin(), topic+"-log"
	member := client.NewMember(group, []string{topic}, kelda.ModeLog, kelda.WithGroupStart(kelda.Earliest()))
	equal(len(handle(ctx, member, 4, func(context.Context, kelda.ConsumedRecord) error { return nil })), 4)
	equal(slices.ContainsFunc(must(admin.FetchOffsets(ctx, group)), func(it *keldav1.GroupOffset) bool { return it.Offset == 4 }), true)
	equal(admin.CommitOffsets(ctx, group, []*keldav1.GroupOffset{{Topic: topic, Partition: partition, Offset: 3}}), nil)
	target := &keldav1.ResetOffsetsRequest_Position{Position: &keldav1.StartPosition{Position: &keldav1.StartPosition_Offset{Offset: 1}}}
	reset := must(admin.ResetOffsets(ctx, &keldav1.ResetOffsetsRequest{Group: group, Topic: topic, Partitions: []int32{partition}, Target: target}))
	equal([]int64{reset[0].GetFromOffset(), reset[0].ToOffset}, []int64{3, 1})
	equal(len(all(admin.ListGroups(ctx, group))), 1)
	equal(admin.DeleteGroup(ctx, group), nil)
	equal(len(all(admin.ListGroups(ctx, group))), 0)
}

func queue(ctx context.Context, client *kelda.Client, mode kelda.Mode) string {
	admin, group := client.Admin(), fmt.Sprintf("%s-%d", topic, mode)
	options := []kelda.MemberOption{
		kelda.WithConcurrency(2), kelda.WithPrefetch(1), kelda.WithInstanceID("worker"), kelda.WithSessionTimeout(time.Minute),
		kelda.WithProcessingTimeout(2 * time.Minute), kelda.WithLease(time.Minute), kelda.WithAttemptsMax(3),
		kelda.WithRetryDelay(10 * time.Millisecond), kelda.WithGapHandler(func(gap kelda.Gap) { log.Fatal(gap) }),
	}
	seen := handle(ctx, client.NewMember(group, []string{topic}, mode, options...), 5, func(_ context.Context, record kelda.ConsumedRecord) error {
		if record.Offset == 1 {
			return kelda.Reject(errors.New("unwanted"))
		} else if record.Offset == 2 && record.Attempt == 1 {
			return errors.New("a planned failure")
		}
		return nil
	})
	slices.Sort(seen)
	equal(seen, []string{"0/1", "1/1", "2/1", "2/2", "3/1"})
	equal(must(admin.DescribeGroup(ctx, group)).Group.Config.GetAttemptsMax(), 3)
	rejected := &keldav1.DeadLetterFilter{Reason: keldav1.DeadLetterReason_DEAD_LETTER_REASON_REJECTED}
	for len(all(admin.ListDeadLetters(ctx, group, rejected))) == 0 {
		time.Sleep(20 * time.Millisecond)
	}
	letter := must(admin.PeekDeadLetter(ctx, group, 0))
	equal([]any{letter.SourceOffset, letter.Record.Value, strings.Contains(letter.Detail, "unwanted")}, []any{int64(1), record(1).Value, true})
	paused := true
	equal(must(admin.UpdateGroup(ctx, &keldav1.UpdateGroupRequest{Group: group, Paused: &paused})).Paused, true)
	return group
}

func resumeAndTrim(ctx context.Context, client *kelda.Client, position kelda.Position, group string) {
	admin := client.Admin()
	reader := must(client.NewReader(ctx, topic, kelda.WithPosition(position), kelda.WithFollow()))
	defer reader.Close()
	equal(must(admin.RedriveDeadLetters(ctx, &keldav1.RedriveDeadLettersRequest{Group: group})), 1)
	equal(must(reader.Next(ctx)).Value, record(1).Value)
	producer := must(client.NewProducer(ctx, topic))
	defer producer.Close(ctx)
	equal(must(producer.Produce(ctx, record(5))).Offset, 5)
	later := kelda.Record{DeliverAt: time.Now().Add(time.Hour), TTL: 2 * time.Hour}
	receipt := must(must(producer.SendTo(ctx, 0, later)).Wait(ctx))
	equal(admin.CancelScheduled(ctx, &keldav1.CancelScheduledRequest{Group: group, Topic: topic, Offset: receipt.Offset}), nil)
	trim := &keldav1.PartitionTrim{Partition: partition, Records: &keldav1.PartitionTrim_BeforeOffset{BeforeOffset: 4}}
	must(admin.DeleteRecords(ctx, &keldav1.DeleteRecordsRequest{Topic: topic, Partitions: []*keldav1.PartitionTrim{trim}}))
	var gaps []kelda.Gap
	equal(offsets(ctx, client, kelda.AtOffset(1), kelda.WithSkipGaps(func(gap kelda.Gap) { gaps = append(gaps, gap) })), []int64{4, 5})
	equal(gaps, []kelda.Gap{{Topic: topic, Partition: partition, FromOffset: 1, ToOffset: 4}})
}

func cluster(ctx context.Context, admin kelda.Admin) {
	id := must(admin.GetStatus(ctx)).Node.Id
	equal(must(admin.ListNodes(ctx))[0].Id, id)
	equal(len(must(admin.GetAssignmentPlan(ctx)).Moves)+len(must(admin.Rebalance(ctx)).Moves), 0)
	for event, err := range admin.WatchCluster(ctx) {
		equal(must(event, err).GetState().Nodes[0].Id, id)
		break
	}
	quota := &keldav1.QuotaKey{Scope: keldav1.QuotaScope_QUOTA_SCOPE_TOPIC, Name: &topic, Kind: keldav1.QuotaKind_QUOTA_KIND_BYTES_IN}
	equal(admin.SetQuota(ctx, quota, 1<<30), nil)
	equal(slices.ContainsFunc(must(admin.ListQuotas(ctx)), func(it *keldav1.QuotaInfo) bool { return it.Quota.Key.GetName() == topic }), true)
	equal(admin.DeleteQuota(ctx, quota), nil)
	_, drained := admin.DrainNode(ctx, &keldav1.DrainNodeRequest{NodeId: 999})
	_, removed := admin.RemoveNode(ctx, &keldav1.RemoveNodeRequest{NodeId: 999})
	for _, err := range []error{drained, removed, admin.TransferLeadership(ctx, &keldav1.TransferLeadershipRequest{Topic: topic, NodeId: 999})} {
		equal(errors.Is(err, kelda.ErrUnknownNode), true)
	}
}

func all[T any](sequence iter.Seq2[T, error]) (items []T) {
	for item, err := range sequence {
		items = append(items, must(item, err))
	}
	return items
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return value
}

func equal[T any](got, want T) {
	if !reflect.DeepEqual(got, want) {
		log.Panicf("got %v, want %v", got, want)
	}
}
