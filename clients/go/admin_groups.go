package kelda

import (
	"context"
	"iter"

	"google.golang.org/protobuf/proto"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// ListGroups yields the consumer groups whose name starts with prefix, in order of name.
func (a Admin) ListGroups(ctx context.Context, prefix string) iter.Seq2[*keldav1.ConsumerGroup, error] {
	return paged(func(token string) ([]*keldav1.ConsumerGroup, string, error) {
		request := &keldav1.ListGroupsRequest{Prefix: prefix, PageToken: token}
		page, err := repeatable[keldav1.ListGroupsResponse](ctx, a, keldav1.GroupService_ListGroups_FullMethodName, request)
		return page.GetGroups(), page.GetNextPageToken(), err
	})
}

// DescribeGroup returns members, assignment and lag of a consumer group. It fails with [ErrUnknownGroup].
func (a Admin) DescribeGroup(ctx context.Context, group string) (*keldav1.DescribeGroupResponse, error) {
	request := &keldav1.DescribeGroupRequest{Group: group}
	return repeatable[keldav1.DescribeGroupResponse](ctx, a, keldav1.GroupService_DescribeGroup_FullMethodName, request)
}

// UpdateGroup changes the topics or the configuration of a consumer group, or pauses or resumes it.
func (a Admin) UpdateGroup(ctx context.Context, request *keldav1.UpdateGroupRequest) (*keldav1.ConsumerGroup, error) {
	response, err := repeatable[keldav1.UpdateGroupResponse](ctx, a, keldav1.GroupService_UpdateGroup_FullMethodName, request)
	return response.GetGroup(), err
}

// DeleteGroup deletes a consumer group. It fails with [ErrGroupActive] while that has members or leases.
func (a Admin) DeleteGroup(ctx context.Context, group string) error {
	request := &keldav1.DeleteGroupRequest{Group: group}
	_, err := atMostOnce[keldav1.DeleteGroupResponse](ctx, a, keldav1.GroupService_DeleteGroup_FullMethodName, request)
	return err
}

// CommitOffsets stores offsets of a consumer group in [ModeLog] that has no members.
func (a Admin) CommitOffsets(ctx context.Context, group string, offsets []*keldav1.GroupOffset) error {
	request := &keldav1.CommitOffsetsRequest{Group: group, Offsets: offsets}
	_, err := repeatable[keldav1.CommitOffsetsResponse](ctx, a, keldav1.GroupService_CommitOffsets_FullMethodName, request)
	return err
}

// FetchOffsets returns the stored offsets of a consumer group in [ModeLog].
func (a Admin) FetchOffsets(ctx context.Context, group string) ([]*keldav1.GroupOffset, error) {
	request := &keldav1.FetchOffsetsRequest{Group: group}
	response, err := repeatable[keldav1.FetchOffsetsResponse](ctx, a, keldav1.GroupService_FetchOffsets_FullMethodName, request)
	return response.GetOffsets(), err
}

// ResetOffsets moves a consumer group to another position.
func (a Admin) ResetOffsets(ctx context.Context, request *keldav1.ResetOffsetsRequest) ([]*keldav1.OffsetReset, error) {
	response, err := atMostOnce[keldav1.ResetOffsetsResponse](ctx, a, keldav1.GroupService_ResetOffsets_FullMethodName, request)
	return response.GetResets(), err
}

// CancelScheduled keeps a scheduled record from one consumer group. It fails with [ErrNotScheduled] once that is due.
func (a Admin) CancelScheduled(ctx context.Context, request *keldav1.CancelScheduledRequest) error {
	_, err := repeatable[keldav1.CancelScheduledResponse](ctx, a, keldav1.GroupService_CancelScheduled_FullMethodName, request)
	return err
}

// ListDeadLetters yields the dead letters that match the filter, oldest first and without value and headers. Nil matches all.
func (a Admin) ListDeadLetters(ctx context.Context, group string, filter *keldav1.DeadLetterFilter) iter.Seq2[*keldav1.DeadLetter, error] {
	return paged(func(offset int64) ([]*keldav1.DeadLetter, int64, error) {
		request := &keldav1.ListDeadLettersRequest{Group: group, Filter: filter, StartOffset: offset}
		page, err := repeatable[keldav1.ListDeadLettersResponse](ctx, a, keldav1.GroupService_ListDeadLetters_FullMethodName, request)
		return page.GetDeadLetters(), page.GetNextOffset(), err
	})
}

// PeekDeadLetter returns one dead letter with its whole record. It fails with [ErrOffsetOutOfRange] if there is none.
func (a Admin) PeekDeadLetter(ctx context.Context, group string, offset int64) (*keldav1.DeadLetter, error) {
	request := &keldav1.PeekDeadLetterRequest{Group: group, Offset: offset}
	response, err := repeatable[keldav1.PeekDeadLetterResponse](ctx, a, keldav1.GroupService_PeekDeadLetter_FullMethodName, request)
	return response.GetDeadLetter(), err
}

// RedriveDeadLetters produces dead letters again, step by step until all are done. It returns their number, also after an
// error; a further call goes on with the rest.
func (a Admin) RedriveDeadLetters(ctx context.Context, request *keldav1.RedriveDeadLettersRequest) (int64, error) {
	request = proto.CloneOf(request)
	var count int64
	for {
		step, err := atMostOnce[keldav1.RedriveDeadLettersResponse](ctx, a, keldav1.GroupService_RedriveDeadLetters_FullMethodName, request)
		count += step.GetRedrivenCount()
		if err != nil || step.NextOffset == nil {
			return count, err
		}
		request.StartOffset, request.EndOffset = *step.NextOffset, &step.EndOffset
	}
}

// PurgeDeadLetters deletes dead letters, and returns their number.
func (a Admin) PurgeDeadLetters(ctx context.Context, request *keldav1.PurgeDeadLettersRequest) (int64, error) {
	response, err := atMostOnce[keldav1.PurgeDeadLettersResponse](ctx, a, keldav1.GroupService_PurgeDeadLetters_FullMethodName, request)
	return response.GetPurgedCount(), err
}
