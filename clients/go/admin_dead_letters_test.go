package kelda

import (
	"context"
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// twoSteps has two dead letters in a topic with the id 9, and gives one in each answer.
type twoSteps struct {
	keldav1.UnimplementedGroupServiceServer
	asked chan string
}

func (g twoSteps) next(start, end int64, topicID *uint64) *int64 {
	if topicID != nil {
		g.asked <- fmt.Sprint(start, end, *topicID)
	}
	if start > 0 {
		return nil
	}
	return proto.Int64(1)
}

func (g twoSteps) RetryDeadLetters(_ context.Context, r *keldav1.RetryDeadLettersRequest) (*keldav1.RetryDeadLettersResponse, error) {
	next := g.next(r.StartOffset, r.GetEndOffset(), r.TopicId)
	return &keldav1.RetryDeadLettersResponse{RetriedCount: 1, NextOffset: next, EndOffset: 2, TopicId: 9}, nil
}

func (g twoSteps) RedriveDeadLetters(_ context.Context, r *keldav1.RedriveDeadLettersRequest) (*keldav1.RedriveDeadLettersResponse, error) {
	next := g.next(r.StartOffset, r.GetEndOffset(), r.TopicId)
	return &keldav1.RedriveDeadLettersResponse{RedrivenCount: 1, NextOffset: next, EndOffset: 2, TopicId: 9}, nil
}

func (g twoSteps) ListDeadLetters(_ context.Context, r *keldav1.ListDeadLettersRequest) (*keldav1.ListDeadLettersResponse, error) {
	next := g.next(r.StartOffset, 0, r.TopicId)
	return &keldav1.ListDeadLettersResponse{DeadLetters: []*keldav1.DeadLetter{{Offset: r.StartOffset}}, NextOffset: next, TopicId: 9}, nil
}

func TestLaterStepsDemandTheDeadLetterTopicOfTheFirst(t *testing.T) {
	asked := make(chan string, 6)
	admin := (&broker{groups: twoSteps{asked: asked}}).client(t).Admin()
	equal(t, must(admin.RetryDeadLetters(t.Context(), &keldav1.RetryDeadLettersRequest{})), 2)
	equal(t, must(admin.RedriveDeadLetters(t.Context(), &keldav1.RedriveDeadLettersRequest{})), 2)
	var offsets []int64
	for letter, err := range admin.ListDeadLetters(t.Context(), "g", nil) {
		offsets = append(offsets, must(letter, err).Offset)
	}
	equal(t, fmt.Sprint(offsets), "[0 1]")
	for _, want := range []string{"1 2 9", "1 2 9", "1 0 9"} {
		equal(t, await(t, asked), want)
	}
}
