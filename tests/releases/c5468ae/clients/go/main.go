// A program of the release c5468ae (0.3). It never changes, and must compile and pass with every later library.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	kelda "github.com/kelda-io/kelda/clients/go"
	"github.com/kelda-io/kelda/clients/go/keldatest"
	"github.com/kelda-io/kelda/clients/go/keldav1"
)

var (
	topic  = fmt.Sprint("go-release-", time.Now().UnixNano())
	binary = os.Getenv("TEST_KELDA_BINARY")
	// Only a test can call it.
	_ func(testing.TB, ...kelda.ClientOption) *kelda.Client = keldatest.NewClient
)

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	client := must(kelda.NewClient([]string{os.Getenv("KELDA_SERVER")}))
	topicID := typed(ctx, client)
	logMember(ctx, client)
	queue(ctx, client)
	deadLetter(ctx, client.Admin(), topicID)
	schemas(ctx, client.Admin())
	equal(client.Admin().DeleteTopic(ctx, topic), nil)
	equal(client.Shutdown(ctx), nil)
	fixture(ctx)
	secure(ctx)
	fmt.Println("the program of c5468ae has passed")
}

func typed(ctx context.Context, client *kelda.Client) uint64 {
	// Any message can be the type of a topic.
	created := must(client.Admin().CreateTopic(ctx, &keldav1.CreateTopicRequest{
		Name: topic, PartitionCount: 1, Schema: kelda.SchemaOf(&keldav1.PartitionOffset{}),
		SchemaConfig: &keldav1.SchemaConfig{Validation: keldav1.ValidationMode_VALIDATION_MODE_ENFORCE},
	}))
	equal(created.GetSchema().GetMessageName(), "kelda.v1.PartitionOffset")
	producer := must(client.NewProducer(ctx, topic))
	for _, offset := range []int64{50, 150, 250} {
		must(producer.Produce(ctx, must(kelda.ProtoRecord(&keldav1.PartitionOffset{Offset: offset}))))
	}
	equal(producer.Close(ctx), nil)
	producer = must(client.NewProducer(ctx, topic))
	_, err := producer.Produce(ctx, kelda.Record{Value: []byte{0xff}})
	var violation *kelda.Violation
	equal(errors.Is(err, kelda.ErrInvalidRecord) && errors.As(err, &violation), true)
	equal(*violation == kelda.Violation{Field: violation.Field, Rule: violation.Rule, Cause: violation.Cause}, true)
	equal(violation.Cause != "", true)
	// It may report the failed record again.
	_ = producer.Close(ctx)

	var offsets []int64
	for _, record := range read(ctx, client, topic, kelda.WithFilter("value.offset > 100")) {
		var message keldav1.PartitionOffset
		equal(record.DecodeProto(&message), nil)
		offsets = append(offsets, message.GetOffset())
	}
	equal(offsets, []int64{150, 250})
	_, err = client.NewReader(ctx, topic, kelda.WithFilter("value.missing > 100"))
	equal(errors.Is(err, kelda.ErrInvalidFilter), true)
	return created.GetId()
}

func logMember(ctx context.Context, client *kelda.Client) {
	running, stop := context.WithCancel(ctx)
	defer stop()
	var assigned, revoked []kelda.Assignment
	collect := func(into *[]kelda.Assignment) kelda.AssignmentHandler {
		return func(_ context.Context, partitions []kelda.Assignment) error {
			*into = append(*into, partitions...)
			return nil
		}
	}
	var offsets []int64
	var handler kelda.BatchHandler = func(ctx context.Context, records []kelda.ConsumedRecord) error {
		for _, record := range records {
			equal(record.Epoch, assigned[0].Epoch)
			offsets = append(offsets, record.Offset)
		}
		if len(offsets) == 2 {
			stop()
			<-kelda.StopContext(ctx).Done()
		}
		return nil
	}
	member := client.NewMember(topic+"-log", []string{topic}, kelda.ModeLog, kelda.WithGroupFilter("value.offset > 100"),
		kelda.WithRevokeTimeout(time.Minute), kelda.WithReconnectTimeout(time.Minute),
		kelda.WithAssignHandler(collect(&assigned)), kelda.WithRevokeHandler(collect(&revoked)))
	equal(member.RunBatch(running, 10, handler), nil)
	equal(offsets, []int64{1, 2})
	equal(len(revoked), 1)
	equal([]any{revoked[0].Topic, revoked[0].Partition, revoked[0].Lost}, []any{topic, int32(0), false})
	// A trim would cost the consumer group this record.
	must(must(client.NewProducer(ctx, topic)).Produce(ctx, must(kelda.ProtoRecord(&keldav1.PartitionOffset{Offset: 250}))))
}

func queue(ctx context.Context, client *kelda.Client) {
	running, stop := context.WithCancel(ctx)
	defer stop()
	member := client.NewMember(topic+"-queue", []string{topic}, kelda.ModeQueue,
		kelda.WithGroupFilter("value.offset == 150"), kelda.WithExtensionLimit(time.Minute))
	ended := make(chan error)
	go func() {
		ended <- member.Run(running, func(_ context.Context, record kelda.ConsumedRecord) error {
			if record.Attempt == 1 {
				return kelda.RetryAfter(10*time.Millisecond, errors.New("busy"))
			}
			equal(record.LastCause, keldav1.RedeliveryCause_REDELIVERY_CAUSE_NACKED)
			return kelda.Reject(errors.New("bad"))
		})
	}()
	request := &keldav1.DescribeRecordRequest{Group: topic + "-queue", Topic: topic, Offset: 1}
	for {
		// The consumer group may not exist yet.
		described, _ := client.Admin().DescribeRecord(ctx, request)
		if described.GetState() == keldav1.RecordState_RECORD_STATE_DEAD_LETTER && described.GetDeadLetter() != nil {
			break
		}
		equal(ctx.Err(), nil)
		time.Sleep(50 * time.Millisecond)
	}
	stop()
	equal(<-ended, nil)
}

func deadLetter(ctx context.Context, admin kelda.Admin, topicID uint64) {
	group := topic + "-queue"
	lettersID := must(admin.GetTopic(ctx, group+".dlq")).GetId()
	letter := must(admin.PeekDeadLetterWith(ctx, &keldav1.PeekDeadLetterRequest{Group: group, TopicId: &lettersID}))
	equal(letter.GetSchemaVersion(), int32(1))
	equal(must(admin.RetryDeadLetters(ctx, &keldav1.RetryDeadLettersRequest{Group: group, TopicId: &lettersID})), int64(1))
	all := &keldav1.PartitionTrimPreview{Records: &keldav1.PartitionTrimPreview_All{All: true}}
	trim := &keldav1.PreviewTrimRequest{Topic: topic, TopicId: &topicID, Partitions: []*keldav1.PartitionTrimPreview{all}}
	isOurs := func(loss *keldav1.GroupLoss) bool { return loss.GetGroup() == topic+"-log" }
	equal(slices.ContainsFunc(must(admin.PreviewTrim(ctx, trim)), isOurs), true)
	equal(errors.Is(admin.ResetGroupsPartition(ctx, 0), kelda.ErrNotDamaged), true)
}

func schemas(ctx context.Context, admin kelda.Admin) {
	schema := must(admin.GetSchema(ctx, &keldav1.GetSchemaRequest{Topic: topic, WithText: true}))
	equal(strings.Contains(schema.GetText(), "PartitionOffset"), true)
	update := &keldav1.UpdateSchemaRequest{Topic: topic, Schema: kelda.SchemaOf(&keldav1.PartitionTrim{})}
	_, err := admin.UpdateSchema(ctx, update)
	equal(errors.Is(err, kelda.ErrIncompatibleSchema), true)
	update.Replace = true
	equal(must(admin.UpdateSchema(ctx, update)).GetCreated(), true)
	equal(must(admin.ListSchemaVersions(ctx, topic))[0].GetVersion(), int32(2))
	equal(admin.DeleteSchema(ctx, topic), nil)
	_, err = admin.GetSchema(ctx, &keldav1.GetSchemaRequest{Topic: topic})
	equal(errors.Is(err, kelda.ErrSchemaNotFound), true)
}

func fixture(ctx context.Context) {
	var broker *keldatest.Broker = must(keldatest.Start(ctx, binary))
	defer broker.Close()
	client := must(kelda.NewClient([]string{broker.Address}))
	must(client.Admin().CreateTopic(ctx, &keldav1.CreateTopicRequest{Name: "values", PartitionCount: 1}))
	producer := must(client.NewProducer(ctx, "values"))
	<-must(producer.Send(ctx, kelda.TextRecord("text"))).Done()
	must(producer.Produce(ctx, must(kelda.JSONRecord(map[string]int{"total": 7}))))
	records := read(ctx, client, "values")
	equal(must(records[0].Text()), "text")
	var order struct{ Total int }
	equal(records[1].DecodeJSON(&order), nil)
	equal(order.Total, 7)
	equal(client.Close(), nil)
}

func secure(ctx context.Context) {
	folder := must(os.MkdirTemp("", "kelda-release-"))
	defer os.RemoveAll(folder)
	command := func(arguments string) *exec.Cmd {
		command := exec.CommandContext(ctx, binary, strings.Fields(arguments)...)
		command.Dir, command.Env = folder, []string{"KELDA_LOG=error"}
		return command
	}
	run := func(arguments string) string { return strings.TrimSpace(string(must(command(arguments).Output()))) }
	run("init secrets --host localhost --no-context")
	run("secrets client-cert secrets reader --out-dir .")
	node := command("serve --secrets secrets --ephemeral --port 0 --cluster-port 0")
	output := bufio.NewReader(must(node.StdoutPipe()))
	equal(node.Start(), nil)
	defer node.Process.Kill()
	address := strings.Fields(must(output.ReadString('\n')))[1]
	admin := "--server " + address + " --ca-file secrets/ca.crt --token-file secrets/operator/admin.token"
	token := run(admin + " auth token create writer --produce orders")
	run(admin + " auth grant cert:reader --consume orders")

	file := func(name string) string { return filepath.Join(folder, name) }
	as := func(use func(*kelda.Client), options ...kelda.ClientOption) {
		client := must(kelda.NewClient([]string{address}, append(options, kelda.WithCAFile(file("secrets/ca.crt")))...))
		use(client)
		equal(client.Close(), nil)
	}
	as(func(client *kelda.Client) {
		must(client.Admin().CreateTopic(ctx, &keldav1.CreateTopicRequest{Name: "orders"}))
	}, kelda.WithTokenFile(file("secrets/operator/admin.token")))
	as(func(client *kelda.Client) {
		_, err := client.Admin().GetTopic(ctx, "orders")
		equal(errors.Is(err, kelda.ErrCredentialsMissing), true)
	})
	as(func(client *kelda.Client) {
		must(must(client.NewProducer(ctx, "orders")).Produce(ctx, kelda.TextRecord("secret")))
		equal(errors.Is(client.Admin().DeleteTopic(ctx, "orders"), kelda.ErrPermissionDenied), true)
	}, kelda.WithToken(token))
	as(func(client *kelda.Client) {
		equal(must(read(ctx, client, "orders")[0].Text()), "secret")
	}, kelda.WithClientCertificate(file("reader.crt"), file("reader.key")))
}

func read(ctx context.Context, client *kelda.Client, topic string, options ...kelda.ReaderOption) (records []kelda.ConsumedRecord) {
	reader := must(client.NewReader(ctx, topic, options...))
	defer reader.Close()
	for record, err := range reader.Records(ctx) {
		records = append(records, must(record, err))
	}
	return records
}

// These panic, so that the deferred calls end the brokers.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func equal(got, want any) {
	if !reflect.DeepEqual(got, want) {
		panic(fmt.Sprintf("got %v, want %v", got, want))
	}
}
