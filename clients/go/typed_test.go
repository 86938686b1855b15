package kelda

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

func (o *outbox) denyRecords(b *batch, indexes ...int32) *Error {
	result := &keldav1.ProduceAck_Error{Error: refusal(codes.InvalidArgument, ErrInvalidRecord, 0).Proto()}
	ack := &keldav1.ProduceAck{CorrelationId: b.correlationID, Result: result}
	for _, index := range indexes {
		ack.InvalidRecords = append(ack.InvalidRecords, &keldav1.RecordViolation{RecordIndex: index, Field: "f", Rule: "r", Cause: "c"})
	}
	return o.ack(ack)
}

func TestInvalidRecordsFailAloneOverSeveralRefusals(t *testing.T) {
	o := newOutbox()
	var b *batch
	for i := range 5 {
		record := &Record{Value: []byte{byte(i)}}
		b = o.add(0, record, recordSize(record), t0)
	}
	o.press()
	for _, indexes := range [][]int32{{2}, {0, 2}} {
		equal(t, o.sent(t0), "0/0")
		equal(t, o.denyRecords(b, indexes...), nil)
	}
	equal(t, o.sent(t0), "0/0")
	kept := must(Unpack(newBatch(b.encoded, b.count, CompressionNone)))
	equal(t, fmt.Sprint(kept[0].Value, kept[1].Value), "[1] [4]")
	equal(t, o.accept(b), nil)
	equal(t, o.unflushed.records.Load(), 3)
	for i, offset := range []int64{0, 7, 0, 0, 8} {
		receipt, err := Delivery{b, i}.Wait(t.Context())
		var v *Violation
		equal(t, receipt.Offset, offset)
		equal(t, errors.Is(err, ErrInvalidRecord) && errors.As(err, &v) && *v == Violation{"f", "r", "c"}, offset == 0)
	}
	equal(t, o.unflushed.records.Load(), 0)
	equal(t, o.bytes, 0)
}

func TestBatchesBehindInvalidRecordsFollowOneByOneAndNeedAnEpochOnlyAfterALostStream(t *testing.T) {
	for lostStreams := range int32(2) {
		o := newOutbox()
		bad, second, third := o.putFull(0, t0), o.putFull(0, t0), o.putFull(0, t0)
		for range lostStreams + 1 {
			o.restart()
			equal(t, o.sent(t0), "0/0 0/1 0/2")
		}
		equal(t, o.denyRecords(bad, 0, 1), nil)
		equal(t, bad.hasResult(), true)
		equal(t, o.deny(third, codes.FailedPrecondition, ErrSequenceOutOfOrder), nil)
		equal(t, o.sent(t0), "")
		equal(t, o.deny(second, codes.FailedPrecondition, ErrSequenceOutOfOrder), nil)
		equal(t, o.restart(), lostStreams)
		equal(t, o.sent(t0), "0/0")
		equal(t, o.accept(second), nil)
		equal(t, o.sent(t0), "0/1")
		for b := third; o.caution > 0; o.sent(t0) {
			equal(t, o.accept(b), nil)
			b = o.putFull(0, t0)
		}
		o.putFull(0, t0)
		equal(t, o.sent(t0), "0/33")
	}
}

func TestARefusalThatNamesNoRecordOfTheBatchFailsAllOfIt(t *testing.T) {
	for _, indexes := range [][]int32{nil, {2}} {
		o := newOutbox()
		b := o.putFull(0, t0)
		o.sent(t0)
		equal(t, o.denyRecords(b, indexes...), nil)
		equal(t, o.unflushed.records.Load(), 2)
	}
}

// refusingFirst refuses the first record of each append that has several. It stores the others unless it has a failure for them.
func refusingFirst(failure *status.Status) *broker {
	return &broker{produce: func(s keldav1.ProduceService_ProduceStreamServer) error {
		accepting := appending(func(context.Context, *keldav1.ProduceHello, *keldav1.ProduceAppend) error { return nil })
		return accepting.produce(refusingStream{s, failure})
	}}
}

type refusingStream struct {
	keldav1.ProduceService_ProduceStreamServer
	failure *status.Status
}

func (s refusingStream) Send(response *keldav1.ProduceStreamResponse) error {
	if ack := response.GetAck(); ack != nil && ack.GetOk().Partitions[0].RecordCount > 1 {
		ack.Result = &keldav1.ProduceAck_Error{Error: refusal(codes.InvalidArgument, ErrInvalidRecord, 0).Proto()}
		ack.InvalidRecords = []*keldav1.RecordViolation{{Cause: "too cheap"}}
	} else if ack != nil && s.failure != nil {
		ack.Result = &keldav1.ProduceAck_Error{Error: s.failure.Proto()}
	}
	return s.ProduceService_ProduceStreamServer.Send(response)
}

func sendPair(t *testing.T, b *broker) *Producer {
	p := must(b.client(t).NewProducer(t.Context(), "t", WithLinger(time.Minute)))
	must(p.Send(t.Context(), Record{}))
	must(p.Send(t.Context(), Record{}))
	return p
}

func TestAnInvalidRecordAmongValidOnesIsLoggedWhileTheProducerRuns(t *testing.T) {
	lines := captureLog(t)
	is(t, sendPair(t, refusingFirst(nil)).Flush(t.Context()), ErrInvalidRecord)
	until(t, func() bool { return lines.count("too cheap") == 1 })
}

func TestAnInvalidRecordDoesNotHideTheLossOfAValidOne(t *testing.T) {
	p := sendPair(t, refusingFirst(refusal(codes.InvalidArgument, ErrRecordTooLarge, 0)))
	is(t, p.Flush(t.Context()), ErrRecordTooLarge)
	late := newError(codes.DeadlineExceeded, "late")
	equal(t, (*loss)(nil).add(1, late).add(1, violationError(nil)).last, late)
}

type olderGroups struct {
	keldav1.UnimplementedGroupServiceServer
}

func (olderGroups) UpdateGroup(context.Context, *keldav1.UpdateGroupRequest) (*keldav1.UpdateGroupResponse, error) {
	return &keldav1.UpdateGroupResponse{Group: &keldav1.ConsumerGroup{}}, nil
}

func TestABrokerThatIgnoresAFilterOrASchemaIsNoticed(t *testing.T) {
	b := consuming(func(*keldav1.ConsumeRequest) []*keldav1.ConsumeResponse {
		return []*keldav1.ConsumeResponse{started(0, 1, 60_000)}
	})
	b.groups = olderGroups{}
	b.create = func(*keldav1.CreateTopicRequest) (*keldav1.CreateTopicResponse, error) {
		return &keldav1.CreateTopicResponse{Topic: &keldav1.Topic{}}, nil
	}
	b.subscribe = func(s keldav1.ConsumeService_SubscribeServer) error {
		welcome := &keldav1.SubscribeWelcome{HeartbeatIntervalMs: 60_000, SilenceMsMax: 600_000}
		_ = s.Send(&keldav1.SubscribeResponse{Event: &keldav1.SubscribeResponse_Welcome{Welcome: welcome}})
		return refusal(codes.FailedPrecondition, ErrMemberFenced, 0).Err()
	}
	client, ctx, filter := b.client(t), t.Context(), "offset > 1"
	_, reading := client.NewReader(ctx, "t", WithFilter(filter))
	_, creating := client.Admin().CreateTopic(ctx, &keldav1.CreateTopicRequest{Schema: SchemaOf(&keldav1.Topic{})})
	_, updating := client.Admin().UpdateGroup(ctx, &keldav1.UpdateGroupRequest{Filter: &filter})
	joining := client.NewMember("g", []string{"t"}, ModeQueue, WithGroupFilter(filter)).Run(ctx, func(context.Context, ConsumedRecord) error { return nil })
	for _, err := range []error{reading, creating, updating, joining} {
		equal(t, status.Code(err), codes.Unimplemented)
	}
}

func TestAFilteredReaderMovesPastOtherRecordsButNotPastItsEnd(t *testing.T) {
	seen := ""
	p := progress{first: &keldav1.ConsumeRequest{Filter: "f"}, cursors: map[int32]*cursor{0: {stop: 20}}, emit: func(s step) bool {
		seen += fmt.Sprintf("%d<%d ", len(s.records), s.nextOffset)
		return true
	}}
	heartbeat := &keldav1.ConsumeHeartbeat{Positions: []*keldav1.PartitionPosition{{NextOffset: 9}}}
	for _, message := range []*keldav1.ConsumeResponse{batchAt(3, 2), {Event: &keldav1.ConsumeResponse_Heartbeat{Heartbeat: heartbeat}}, batchAt(25, 1)} {
		equal(t, p.take(message), nil)
	}
	equal(t, seen, "2<5 0<9 0<20 ")
}
