package kelda

import (
	"context"
	"errors"
	"strings"
	"testing"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// recorder stands in for an SDK. It describes each span that has ended.
type recorder struct {
	noop.TracerProvider
	ended chan string
}

type recordingTracer struct {
	trace.Tracer
	ended chan string
}

type recordingSpan struct {
	noop.Span
	parts []string
	ended chan string
}

func (r recorder) Tracer(string, ...trace.TracerOption) trace.Tracer {
	return recordingTracer{ended: r.ended}
}

func (r recordingTracer) Start(ctx context.Context, name string, options ...trace.SpanStartOption) (context.Context, trace.Span) {
	config := trace.NewSpanStartConfig(options...)
	parent := trace.SpanContextFromContext(ctx).SpanID()
	span := &recordingSpan{parts: []string{name, config.SpanKind().String(), parent.String()}, ended: r.ended}
	span.SetAttributes(config.Attributes()...)
	return ctx, span
}

func (s *recordingSpan) IsRecording() bool          { return true }
func (s *recordingSpan) End(...trace.SpanEndOption) { s.ended <- strings.Join(s.parts, ",") }

func (s *recordingSpan) SetAttributes(attributes ...attribute.KeyValue) {
	for _, it := range attributes {
		s.parts = append(s.parts, it.Value.Emit())
	}
}

func TestASendSpanEndsWithThePlaceOfItsRecord(t *testing.T) {
	spans := recorder{ended: make(chan string, 1)}
	b := appending(func(context.Context, *keldav1.ProduceHello, *keldav1.ProduceAppend) error { return nil })
	p := must(b.client(t, WithTracerProvider(spans)).NewProducer(t.Context(), "t"))
	for _, offset := range []string{"0", "100"} {
		must(p.Produce(t.Context(), Record{}))
		equal(t, <-spans.ended, "send t,producer,0000000000000000,kelda,send,send,t,0,"+offset)
	}
}

func TestAProcessSpanIsBelowThatOfItsRecordAndHasTheError(t *testing.T) {
	spans := recorder{ended: make(chan string, 1)}
	member := delivering(1, make(chan string, 1)).client(t, WithTracerProvider(spans)).NewMember("g", []string{"t"}, ModeLog)
	failure := errors.New("failed")
	is(t, member.Run(t.Context(), func(context.Context, ConsumedRecord) error { return failure }), failure)
	equal(t, <-spans.ended, "process t,consumer,b7ad6b7169203331,kelda,process,process,t,0,0,g,_OTHER")
}
