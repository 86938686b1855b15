package kelda

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/kelda-io/kelda/clients/go/internal/outputs"
	"github.com/kelda-io/kelda/clients/go/keldav1"
)

func recording() (*tracetest.SpanRecorder, ClientOption) {
	spans := tracetest.NewSpanRecorder()
	return spans, WithTracerProvider(sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spans), sdktrace.WithSampler(sdktrace.AlwaysSample())))
}

func describe(span sdktrace.ReadOnlySpan) string {
	text := fmt.Sprint(span.Name(), ", ", span.SpanKind(), ", ", span.Parent().SpanID(), ", ", span.Status().Code, ",")
	for _, it := range span.Attributes() {
		text += fmt.Sprint(" ", strings.TrimPrefix(string(it.Key), "messaging."), "=", it.Value.Emit())
	}
	return text
}

func TestASendSpanIsInTheHeaderAndEndsWithThePlaceOfItsRecord(t *testing.T) {
	spans, option := recording()
	headers := make(chan []byte, 2)
	client := appending(func(_ context.Context, _ *keldav1.ProduceHello, a *keldav1.ProduceAppend) error {
		for _, record := range must(Unpack(a.GetBatch())) {
			header, _ := record.Header("traceparent")
			headers <- header
		}
		return nil
	}).client(t, option)
	p := must(client.NewProducer(t.Context(), "t"))
	ctx := Record{Headers: []Header{{"traceparent", []byte(traceparent)}}}.TraceContext(t.Context())
	for i := range 2 {
		must(p.Produce(ctx, Record{}))
		span := spans.Ended()[i]
		equal(t, describe(span), "send t, producer, b7ad6b7169203331, Unset, system=kelda operation.name=send operation.type=send "+
			fmt.Sprint("destination.name=t destination.partition.id=0 kelda.offset=", 100*i))
		equal(t, string(<-headers), traceparent[:36]+span.SpanContext().SpanID().String()+"-01")
	}
}

func TestAProcessSpanIsBelowThatOfItsRecordAndHasTheError(t *testing.T) {
	spans, option := recording()
	member := delivering(1, make(chan string, 1)).client(t, option).NewMember("g", []string{"t"}, ModeLog)
	failure := errors.New("failed")
	is(t, member.Run(t.Context(), func(context.Context, ConsumedRecord) error { return failure }), failure)
	equal(t, describe(spans.Ended()[0]), "process t, consumer, b7ad6b7169203331, Error, system=kelda operation.name=process "+
		"operation.type=process destination.name=t destination.partition.id=0 kelda.offset=0 consumer.group.name=g error.type=_OTHER")
}

func TestTracesCountForTheSizeOfTheBatchesOfATransaction(t *testing.T) {
	ctx := Record{Headers: []Header{{"traceparent", []byte(traceparent)}}}.TraceContext(t.Context())
	all := slices.Repeat([]Output{{Topic: "t", Partition: new(int32)}}, 10_000)
	appends, _ := outputs.Join(must(encodeOutputs(ctx, make([]byte, 0, encodedSize(all)), all)), true)
	equal(t, len(appends) > 1, true)
	for _, it := range appends {
		equal(t, len(it.GetBatch().GetRecords()) <= 512<<10, true)
	}
}
