package kelda

import (
	"context"
	"errors"
	"iter"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// CreateTopic creates a topic, and waits until its partitions have leaders. It fails with [ErrTopicExists]; with IfNotExists, it
// returns that topic as it is. If an older broker has created it without its schema, compaction or key index, the error has the
// code Unimplemented.
func (a Admin) CreateTopic(ctx context.Context, request *keldav1.CreateTopicRequest) (*keldav1.Topic, error) {
	method := keldav1.TopicService_CreateTopic_FullMethodName
	response, err := call[keldav1.CreateTopicResponse](ctx, a.client, method, request, request.GetIfNotExists())
	if request.GetIfNotExists() && errors.Is(err, ErrTopicExists) {
		// An older node ignores the field.
		return a.GetTopic(ctx, request.GetName())
	}
	if err == nil && request.GetSchema() != nil && !response.GetExisted() && response.GetTopic().GetSchema() == nil {
		return nil, ignoredError("schema")
	}
	if err == nil && !response.GetExisted() && lacksTableSettings(response.GetTopic(), request.GetConfig()) {
		return nil, ignoredError("settings of a table; the topic now exists without them")
	}
	if err == nil && !response.GetExisted() && lacksTiering(response.GetTopic(), request.GetConfig()) {
		return nil, ignoredError("setting tiered; the topic now exists without it")
	}
	return response.GetTopic(), err
}

// GetTopic returns a topic with its partitions. It fails with [ErrUnknownTopic].
func (a Admin) GetTopic(ctx context.Context, name string) (*keldav1.Topic, error) {
	request := &keldav1.GetTopicRequest{Name: name}
	response, err := repeatable[keldav1.GetTopicResponse](ctx, a, keldav1.TopicService_GetTopic_FullMethodName, request)
	return response.GetTopic(), err
}

// ListTopics yields the topics whose name starts with prefix, in order of name and without their partitions.
func (a Admin) ListTopics(ctx context.Context, prefix string) iter.Seq2[*keldav1.Topic, error] {
	return paged(func(token string) ([]*keldav1.Topic, string, error) {
		request := &keldav1.ListTopicsRequest{Prefix: prefix, PageToken: token}
		page, err := repeatable[keldav1.ListTopicsResponse](ctx, a, keldav1.TopicService_ListTopics_FullMethodName, request)
		return page.GetTopics(), page.GetNextPageToken(), err
	})
}

// UpdateTopic changes the configuration, the replication factor or the number of partitions.
func (a Admin) UpdateTopic(ctx context.Context, request *keldav1.UpdateTopicRequest) (*keldav1.Topic, error) {
	response, err := repeatable[keldav1.UpdateTopicResponse](ctx, a, keldav1.TopicService_UpdateTopic_FullMethodName, request)
	// An older broker refuses a mask with a setting that it does not know.
	if err == nil && len(request.GetUpdateMask().GetPaths()) == 0 && lacksTableSettings(response.GetTopic(), request.GetConfig()) {
		return nil, ignoredError("settings of a table")
	}
	if err == nil && len(request.GetUpdateMask().GetPaths()) == 0 && lacksTiering(response.GetTopic(), request.GetConfig()) {
		return nil, ignoredError("setting tiered")
	}
	return response.GetTopic(), err
}

// DeleteTopic deletes a topic and all its records. It fails with [ErrUnknownTopic].
func (a Admin) DeleteTopic(ctx context.Context, name string) error {
	request := &keldav1.DeleteTopicRequest{Name: name}
	_, err := atMostOnce[keldav1.DeleteTopicResponse](ctx, a, keldav1.TopicService_DeleteTopic_FullMethodName, request)
	return err
}

// AddPartitions raises the number of partitions to total. Keys may move to other partitions; records do not.
func (a Admin) AddPartitions(ctx context.Context, name string, total int32) (*keldav1.Topic, error) {
	request := &keldav1.AddPartitionsRequest{Name: name, PartitionCount: total}
	response, err := repeatable[keldav1.AddPartitionsResponse](ctx, a, keldav1.TopicService_AddPartitions_FullMethodName, request)
	return response.GetTopic(), err
}

// ListOffsets finds offsets by position or time.
func (a Admin) ListOffsets(ctx context.Context, request *keldav1.ListOffsetsRequest) (*keldav1.ListOffsetsResponse, error) {
	return repeatable[keldav1.ListOffsetsResponse](ctx, a, keldav1.TopicService_ListOffsets_FullMethodName, request)
}

// DeleteRecords deletes the oldest records of partitions.
func (a Admin) DeleteRecords(ctx context.Context, request *keldav1.DeleteRecordsRequest) (*keldav1.DeleteRecordsResponse, error) {
	return atMostOnce[keldav1.DeleteRecordsResponse](ctx, a, keldav1.TopicService_DeleteRecords_FullMethodName, request)
}

// CompactTopic asks for a pass of compaction, and does not wait for it: call [Admin.DescribeTable] until no partition is
// compacting. It fails with [ErrCompactionDisabled].
func (a Admin) CompactTopic(ctx context.Context, name string) (*keldav1.CompactTopicResponse, error) {
	request := &keldav1.CompactTopicRequest{Topic: name}
	return repeatable[keldav1.CompactTopicResponse](ctx, a, keldav1.TableService_CompactTopic_FullMethodName, request)
}

// DescribeTable returns the state of compaction and of the key index in each partition.
func (a Admin) DescribeTable(ctx context.Context, name string) (*keldav1.DescribeTableResponse, error) {
	request := &keldav1.DescribeTableRequest{Topic: name}
	return repeatable[keldav1.DescribeTableResponse](ctx, a, keldav1.TableService_DescribeTable_FullMethodName, request)
}

func lacksTableSettings(topic *keldav1.Topic, asked *keldav1.TopicConfig) bool {
	return asked.GetCompact() && !topic.GetConfig().GetCompact() || asked.GetKeyIndex() && !topic.GetConfig().GetKeyIndex()
}

func lacksTiering(topic *keldav1.Topic, asked *keldav1.TopicConfig) bool {
	return asked.GetTiered() && !topic.GetConfig().GetTiered()
}
