package kelda

import (
	"context"
	"iter"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// CreateGroup creates a consumer group without taking a record. It declares the filter and the settings that the request has, so no
// member changes them. It fails with [ErrGroupExists], unless IfNotExists is set, and with the code Unimplemented until all nodes have
// this call. A [Mode] converts to the mode of the request: keldav1.GroupMode(mode).
func (a Admin) CreateGroup(ctx context.Context, request *keldav1.CreateGroupRequest) (*keldav1.CreateGroupResponse, error) {
	isRepeatable := request.GetIfNotExists() || request.GetValidateOnly()
	return call[keldav1.CreateGroupResponse](ctx, a.client, keldav1.GroupService_CreateGroup_FullMethodName, request, isRepeatable)
}

// ListGroups yields the consumer groups whose name starts with prefix, in order of name. Those in a damaged partition of
// __groups are missing.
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

// UpdateGroup changes the topics, the filter or the configuration of a consumer group, or pauses or resumes it. It declares the
// values that it sets; Undeclare leaves them to the members again. With ValidateOnly it only checks, and fails with the code
// Unimplemented if a node is too old for that.
func (a Admin) UpdateGroup(ctx context.Context, request *keldav1.UpdateGroupRequest) (*keldav1.ConsumerGroup, error) {
	if request.GetValidateOnly() {
		// An older node would make the change. It lacks CreateGroup too.
		_, err := a.CreateGroup(ctx, &keldav1.CreateGroupRequest{Group: request.GetGroup(), ValidateOnly: true, IfNotExists: true})
		if code := status.Code(err); err != nil && code != codes.InvalidArgument && code != codes.PermissionDenied {
			return nil, err
		}
	}
	response, err := repeatable[keldav1.UpdateGroupResponse](ctx, a, keldav1.GroupService_UpdateGroup_FullMethodName, request)
	switch group := response.GetGroup(); {
	case err != nil || request.GetValidateOnly():
	case request.GetFilter() != "" && group.GetFilter() == "":
		return nil, ignoredError("filter")
	case len(request.GetPriorities().GetTopics()) > 0 && group.GetPriorities() == nil:
		return nil, ignoredError("priorities")
	case request.GetKeyIntervalMs() > 0 && group.GetKeyIntervalMs() == 0:
		return nil, ignoredError("key interval")
	}
	return response.GetGroup(), err
}

// DeleteGroup deletes a consumer group. It fails with [ErrGroupActive] while that has members or leases.
func (a Admin) DeleteGroup(ctx context.Context, group string) error {
	request := &keldav1.DeleteGroupRequest{Group: group}
	_, err := atMostOnce[keldav1.DeleteGroupResponse](ctx, a, keldav1.GroupService_DeleteGroup_FullMethodName, request)
	return err
}

// ResetGroupsPartition replaces a damaged partition of __groups by an empty one, which deletes its consumer groups.
func (a Admin) ResetGroupsPartition(ctx context.Context, partition int32) error {
	request := &keldav1.ResetGroupsPartitionRequest{Partition: &partition}
	_, err := atMostOnce[keldav1.ResetGroupsPartitionResponse](ctx, a, keldav1.GroupService_ResetGroupsPartition_FullMethodName, request)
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

// DescribeRecord says what became of one record in a consumer group. It fails with [ErrOffsetOutOfRange] if the log has not
// reached the offset.
func (a Admin) DescribeRecord(ctx context.Context, request *keldav1.DescribeRecordRequest) (*keldav1.DescribeRecordResponse, error) {
	return repeatable[keldav1.DescribeRecordResponse](ctx, a, keldav1.GroupService_DescribeRecord_FullMethodName, request)
}

// PreviewTrim returns the records that each consumer group would lose by [Admin.DeleteRecords]. It changes nothing.
func (a Admin) PreviewTrim(ctx context.Context, request *keldav1.PreviewTrimRequest) ([]*keldav1.GroupLoss, error) {
	response, err := repeatable[keldav1.PreviewTrimResponse](ctx, a, keldav1.GroupService_PreviewTrim_FullMethodName, request)
	return response.GetLosses(), err
}
