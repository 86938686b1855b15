package kelda

import (
	"context"
	"iter"

	"google.golang.org/protobuf/proto"

	"github.com/kelda-io/kelda/clients/go/internal/outputs"
	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// UniqueJob is the argument of [Client.AddJob].
type UniqueJob struct {
	// Topic gets the record.
	Topic string
	// Group is the queue that runs the job. It must exist, and read the topic.
	Group string
	// UniqueKey has 1 to 1,024 bytes. It is independent of the key of the record.
	UniqueKey string
	// Record is the job.
	Record Record
	// IdempotencyKey lets the client repeat the call after an unknown outcome. It may be empty.
	IdempotencyKey string
}

// AddJob appends a job, unless one with its unique key waits or runs in the queue. GetAdded of the response tells which.
func (c *Client) AddJob(ctx context.Context, job UniqueJob) (*keldav1.AddJobResponse, error) {
	encoded, _, err := encodeRecord(ctx, nil, job.Record)
	if err != nil {
		return nil, err
	}
	record := outputs.Output{Encoded: encoded}.Record()
	request := &keldav1.AddJobRequest{
		Topic: job.Topic, Group: job.Group, UniqueKey: job.UniqueKey, Record: record, IdempotencyKey: job.IdempotencyKey,
	}
	return callJobs[keldav1.AddJobResponse](ctx, c, keldav1.JobService_AddJob_FullMethodName, request, job.IdempotencyKey != "")
}

// PutSchedule creates or replaces a schedule, which appends a job at every tick with the rights of this caller.
func (a Admin) PutSchedule(ctx context.Context, request *keldav1.PutScheduleRequest) (*keldav1.PutScheduleResponse, error) {
	return callJobs[keldav1.PutScheduleResponse](ctx, a.client, keldav1.JobService_PutSchedule_FullMethodName, request, true)
}

// ListSchedules yields the schedules of a topic, or with "" those of all topics.
func (a Admin) ListSchedules(ctx context.Context, topic string) iter.Seq2[*keldav1.Schedule, error] {
	return paged(func(token string) ([]*keldav1.Schedule, string, error) {
		request := &keldav1.ListSchedulesRequest{Topic: topic, PageToken: token}
		page, err := callJobs[keldav1.ListSchedulesResponse](ctx, a.client, keldav1.JobService_ListSchedules_FullMethodName, request, true)
		return page.GetSchedules(), page.GetNextPageToken(), err
	})
}

// PauseSchedule pauses or resumes a schedule. It fails with [ErrUnknownSchedule].
func (a Admin) PauseSchedule(ctx context.Context, request *keldav1.PauseScheduleRequest) (*keldav1.Schedule, error) {
	response, err := callJobs[keldav1.PauseScheduleResponse](ctx, a.client, keldav1.JobService_PauseSchedule_FullMethodName, request, true)
	return response.GetSchedule(), err
}

// DeleteSchedule deletes a schedule, but not its jobs. It fails with [ErrUnknownSchedule].
func (a Admin) DeleteSchedule(ctx context.Context, topic, name string) error {
	request := &keldav1.DeleteScheduleRequest{Topic: topic, Name: name}
	_, err := callJobs[keldav1.DeleteScheduleResponse](ctx, a.client, keldav1.JobService_DeleteSchedule_FullMethodName, request, false)
	return err
}

func callJobs[Response any](ctx context.Context, c *Client, method string, request proto.Message, isRepeatable bool) (*Response, error) {
	response := new(Response)
	if _, err := c.invoke(ctx, method, request, response, isRepeatable); err != nil {
		return nil, explainUnimplemented(err, "call")
	}
	return response, nil
}
