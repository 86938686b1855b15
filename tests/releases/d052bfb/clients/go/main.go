// A program of the release d052bfb (0.4). It never changes, and must compile and pass with every later library.
package main

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"reflect"
	"time"

	kelda "github.com/kelda-io/kelda/clients/go"
	"github.com/kelda-io/kelda/clients/go/keldav1"
)

var (
	topic = fmt.Sprint("go-release-", time.Now().UnixNano())
	users = topic + "-users"
	queue = topic + "-queue"
)

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	client := must(kelda.NewClientFromEnv())
	appends(ctx, client)
	keys(ctx, client)
	transaction(ctx, client)
	jobs(ctx, client)
	schedules(ctx, client.Admin())
	localTable(ctx, client)
	equal(errors.Join(client.Admin().DeleteTopic(ctx, topic), client.Admin().DeleteTopic(ctx, users), client.Shutdown(ctx)), nil)
	fmt.Println("the program of d052bfb has passed")
}

func appends(ctx context.Context, client *kelda.Client) {
	for _, isRepeat := range []bool{false, true} {
		must(client.Admin().CreateTopic(ctx, &keldav1.CreateTopicRequest{Name: topic, PartitionCount: 1, IfNotExists: true}))
		done := must(client.Append(ctx, topic, []kelda.Record{{Value: []byte("later"), Delay: time.Hour}},
			kelda.WithPartition(0), kelda.WithIdempotencyKey("once"), kelda.WithExpectedOffset(0)))
		equal([]any{done.Receipts[0].Offset, done.Duplicate}, []any{int64(0), isRepeat})
	}
}

func keys(ctx context.Context, client *kelda.Client) {
	yes := true
	config := &keldav1.TopicConfig{Compact: &yes, KeyIndex: &yes}
	must(client.Admin().CreateTopic(ctx, &keldav1.CreateTopicRequest{Name: users, PartitionCount: 1, Config: config}))
	kv := client.KV(users)
	first := must(kv.Put(ctx, "ada", []byte("one"), kelda.IfAbsent()))
	second := must(kv.Put(ctx, "ada", []byte("two"), kelda.IfRevision(first), kelda.WithTTL(time.Hour)))
	_, err := kv.Delete(ctx, "ada", kelda.IfRevision(first))
	var mismatch *kelda.RevisionMismatch
	equal(errors.Is(err, kelda.ErrRevisionMismatch) && errors.As(err, &mismatch), true)
	equal(mismatch.Revision, second)
	entry, found, err := kv.Get(ctx, "ada")
	equal([]any{string(entry.Value), entry.Revision, entry.Expired, found, err}, []any{"two", second, false, true, nil})
	equal(all(kv.List(ctx, "a"))[0].Revision, second)
	equal(all(kv.Revisions(ctx, "ada", first))[0].Revision, second)
	must(kv.Delete(ctx, "ada", kelda.IfPresent()))
	_, found, err = kv.Get(ctx, "ada")
	equal(must(found, err), false)
}

func transaction(ctx context.Context, client *kelda.Client) {
	absent := &keldav1.TransactCondition_IfAbsent{IfAbsent: true}
	for _, isRepeat := range []bool{false, true} {
		done := must(client.Transact(ctx, kelda.Transaction{
			Outputs:        []kelda.Output{{Topic: users, Record: kelda.Record{Key: []byte("bob"), Value: []byte("new")}}},
			Conditions:     []*keldav1.TransactCondition{{Topic: users, Key: []byte("bob"), Condition: absent}},
			IdempotencyKey: users,
		}))
		equal([]any{done.Receipts[0].Offset, done.Duplicate}, []any{int64(3), isRepeat})
	}
}

func jobs(ctx context.Context, client *kelda.Client) {
	mode := must(kelda.ParseMode("queue"))
	equal(must(client.Admin().CreateGroup(ctx, &keldav1.CreateGroupRequest{
		Group: queue, Topics: &keldav1.GroupTopics{Names: []string{topic}}, Mode: keldav1.GroupMode(mode), IfNotExists: true,
	})).GetCreated(), true)
	job := kelda.UniqueJob{Topic: topic, Group: queue, UniqueKey: "mail", Record: kelda.Record{Value: []byte("now")}}
	for _, isNew := range []bool{true, false} {
		equal(must(client.AddJob(ctx, job)).GetAdded(), isNew)
	}
	running, stop := context.WithCancel(ctx)
	ended := make(chan error)
	go func() {
		member := client.NewMember(queue, []string{topic}, mode, kelda.WithFollowDeclaredFilter())
		ended <- member.Transform(running, func(_ context.Context, record kelda.ConsumedRecord) ([]kelda.Output, error) {
			return []kelda.Output{{Topic: users, Record: kelda.Record{Key: []byte("copy"), Value: record.Value}}}, nil
		})
	}()
	for event, err := range client.KV(users).WatchPrefix(ctx, "c") {
		if !must(event, err).Current {
			equal(string(event.Entry.Value), "now")
			break
		}
	}
	stop()
	equal(<-ended, nil)
}

func schedules(ctx context.Context, admin kelda.Admin) {
	config := &keldav1.ScheduleConfig{Cron: "0 0 * * *", Record: &keldav1.LogRecord{}}
	must(admin.PutSchedule(ctx, &keldav1.PutScheduleRequest{Topic: topic, Name: "daily", Config: config}))
	must(admin.PauseSchedule(ctx, &keldav1.PauseScheduleRequest{Topic: topic, Name: "daily"}))
	equal(all(admin.ListSchedules(ctx, topic))[0].GetPaused(), true)
	equal(admin.DeleteSchedule(ctx, topic, "daily"), nil)
}

func localTable(ctx context.Context, client *kelda.Client) {
	table := must(client.NewTable(ctx, users))
	defer table.Close()
	equal(table.Sync(ctx), nil)
	entry, _, err := table.Get("bob")
	equal([]any{string(entry.Value), err, must(table.Len()), len(all(table.All())), table.IsCurrent()}, []any{"new", nil, 2, 2, true})
	reader := must(client.NewReader(ctx, users, kelda.WithSkipDamaged(), kelda.WithBufferReuse()))
	defer reader.Close()
	var last kelda.ConsumedRecord
	for record, err := range reader.Records(ctx) {
		last = must(record, err).Clone()
	}
	equal(string(last.Value), "now")
	must(client.Admin().CompactTopic(ctx, users))
	equal(len(must(client.Admin().DescribeTable(ctx, users)).GetPartitions()), 1)
}

func all[T any](items iter.Seq2[T, error]) (found []T) {
	for item, err := range items {
		found = append(found, must(item, err))
	}
	return found
}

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
