package kelda

import (
	"context"
	"iter"

	"google.golang.org/protobuf/proto"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// ListDeadLetters yields the dead letters that match the filter, oldest first and without value and headers. Nil matches all.
func (a Admin) ListDeadLetters(ctx context.Context, group string, filter *keldav1.DeadLetterFilter) iter.Seq2[*keldav1.DeadLetter, error] {
	type cursor struct {
		offset  int64
		topicID uint64
	}
	return paged(func(at cursor) ([]*keldav1.DeadLetter, cursor, error) {
		request := &keldav1.ListDeadLettersRequest{Group: group, Filter: filter, StartOffset: at.offset, TopicId: knownID(at.topicID)}
		page, err := repeatable[keldav1.ListDeadLettersResponse](ctx, a, keldav1.GroupService_ListDeadLetters_FullMethodName, request)
		if page.GetNextOffset() == 0 {
			return page.GetDeadLetters(), cursor{}, err
		}
		return page.DeadLetters, cursor{*page.NextOffset, page.TopicId}, nil
	})
}

// PeekDeadLetter returns one dead letter with its whole record. It fails with [ErrOffsetOutOfRange] if there is none.
func (a Admin) PeekDeadLetter(ctx context.Context, group string, offset int64) (*keldav1.DeadLetter, error) {
	return a.PeekDeadLetterWith(ctx, &keldav1.PeekDeadLetterRequest{Group: group, Offset: offset})
}

// PeekDeadLetterWith is like [Admin.PeekDeadLetter], and can demand the id of the dead-letter topic.
func (a Admin) PeekDeadLetterWith(ctx context.Context, request *keldav1.PeekDeadLetterRequest) (*keldav1.DeadLetter, error) {
	response, err := repeatable[keldav1.PeekDeadLetterResponse](ctx, a, keldav1.GroupService_PeekDeadLetter_FullMethodName, request)
	return response.GetDeadLetter(), err
}

// RetryDeadLetters puts dead letters back into their own queue, step by step until all are done. It returns their number, also
// after an error. The number leaves out those of a step whose answer was lost.
func (a Admin) RetryDeadLetters(ctx context.Context, request *keldav1.RetryDeadLettersRequest) (int64, error) {
	request = proto.CloneOf(request)
	var count int64
	for {
		step, err := repeatable[keldav1.RetryDeadLettersResponse](ctx, a, keldav1.GroupService_RetryDeadLetters_FullMethodName, request)
		count += step.GetRetriedCount()
		if err != nil || step.NextOffset == nil {
			return count, err
		}
		request.StartOffset, request.EndOffset, request.TopicId = *step.NextOffset, &step.EndOffset, knownID(step.TopicId)
	}
}

// RedriveDeadLetters produces dead letters again, step by step until all are done. It returns their number, also after an
// error; a further call goes on with the rest. All readers of the topic get them again; [Admin.RetryDeadLetters] avoids that.
func (a Admin) RedriveDeadLetters(ctx context.Context, request *keldav1.RedriveDeadLettersRequest) (int64, error) {
	request = proto.CloneOf(request)
	var count int64
	for {
		step, err := atMostOnce[keldav1.RedriveDeadLettersResponse](ctx, a, keldav1.GroupService_RedriveDeadLetters_FullMethodName, request)
		count += step.GetRedrivenCount()
		if err != nil || step.NextOffset == nil {
			return count, err
		}
		request.StartOffset, request.EndOffset, request.TopicId = *step.NextOffset, &step.EndOffset, knownID(step.TopicId)
	}
}

// PurgeDeadLetters deletes dead letters, and returns their number.
func (a Admin) PurgeDeadLetters(ctx context.Context, request *keldav1.PurgeDeadLettersRequest) (int64, error) {
	response, err := atMostOnce[keldav1.PurgeDeadLettersResponse](ctx, a, keldav1.GroupService_PurgeDeadLetters_FullMethodName, request)
	return response.GetPurgedCount(), err
}

// knownID returns nil for 0, which is the answer of a broker that tells no id.
func knownID(topicID uint64) *uint64 {
	if topicID == 0 {
		return nil
	}
	return &topicID
}
