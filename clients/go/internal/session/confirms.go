package session

import (
	"errors"
	"slices"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// seal makes a message of the verdicts that have gathered.
func (s *Session) seal() {
	s.correlationID++
	request := &keldav1.SubscribeRequest{}
	if s.isLog() {
		commit := &keldav1.SubscribeCommit{CorrelationId: s.correlationID, Offsets: s.partitions.takeCommits()}
		request.Message = &keldav1.SubscribeRequest_Commit{Commit: commit}
	} else {
		settle := &keldav1.SubscribeSettle{CorrelationId: s.correlationID, Settlements: s.leases.settlements.take()}
		request.Message = &keldav1.SubscribeRequest_Settle{Settle: settle}
	}
	if s.unconfirmed = append(s.unconfirmed, request); len(s.unconfirmed) == 1 {
		s.confirmOwedAt, s.isRoundTrip = s.now, true
	}
}

func (s *Session) confirm(confirm *keldav1.SubscribeConfirm, now time.Time) error {
	// The ids of the unconfirmed messages are consecutive, and end with the newest.
	if s.sentCount == 0 || confirm.GetCorrelationId() != s.correlationID+1-uint64(len(s.unconfirmed)) {
		return errors.New("a confirm is out of order")
	}
	request := s.unconfirmed[0]
	s.unconfirmed = slices.Delete(s.unconfirmed, 0, 1)
	s.sentCount--
	s.pace.confirm(now.Sub(s.confirmOwedAt), s.isRoundTrip)
	s.confirmOwedAt, s.isRoundTrip = now, false
	refused := confirm.GetOutcome().GetRefusedIndexes()
	for i, settlement := range request.GetSettle().GetSettlements() {
		s.leases.confirm(settlement, slices.Contains(refused, int32(i)), now)
	}
	// The error is that of the first. The repeat tells that of the next.
	if len(refused) > 0 && isFinal(codes.Code(confirm.GetOutcome().GetError().GetCode())) {
		refused = refused[1:]
	}
	pause := retryDelay(confirm.GetOutcome())
	for i, offset := range request.GetCommit().GetOffsets() {
		s.partitions.confirm(offset, !slices.Contains(refused, int32(i)), pause, now)
	}
	return nil
}

func retryDelay(outcome *keldav1.GroupOutcome) time.Duration {
	for _, detail := range outcome.GetError().GetDetails() {
		var retry errdetails.RetryInfo
		if detail.UnmarshalTo(&retry) == nil {
			return retry.GetRetryDelay().AsDuration()
		}
	}
	return 0
}

// isFinal goes by the code, since all reasons of one code are retryable, or none is.
func isFinal(code codes.Code) bool {
	return code != codes.Unavailable && code != codes.DeadlineExceeded && code != codes.ResourceExhausted
}
