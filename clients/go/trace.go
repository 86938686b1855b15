package kelda

import (
	"context"
	"slices"
	"strconv"

	"go.opentelemetry.io/otel/attribute"
	otelcodes "go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
)

// TraceContext returns ctx with the span that has sent the record as its remote parent, or ctx itself if the record has no
// valid header "traceparent". The context of a [Handler] has that already.
func (r Record) TraceContext(ctx context.Context) context.Context {
	if len(r.Headers) == 0 {
		return ctx
	}
	return propagation.TraceContext{}.Extract(ctx, &headerCarrier{r.Headers})
}

// withTrace returns r with the span context of ctx in its headers, unless it has one. The headers of r stay as they are.
func withTrace(ctx context.Context, r Record) Record {
	if _, has := r.Header("traceparent"); !has {
		carrier := headerCarrier{slices.Clip(r.Headers)}
		propagation.TraceContext{}.Inject(ctx, &carrier)
		r.Headers = carrier.headers
	}
	return r
}

// headerCarrier is a [propagation.TextMapCarrier].
type headerCarrier struct{ headers []Header }

func (c *headerCarrier) Get(key string) string {
	value, _ := Record{Headers: c.headers}.Header(key)
	return string(value)
}

func (c *headerCarrier) Set(key, value string) {
	c.headers = append(c.headers, Header{Key: key, Value: []byte(value)})
}

func (c *headerCarrier) Keys() []string {
	var keys []string
	for _, header := range c.headers {
		keys = append(keys, header.Key)
	}
	return keys
}

// spanOptions follows the semantic conventions for messaging.
func spanOptions(kind trace.SpanKind, operation, topic string) []trace.SpanStartOption {
	return []trace.SpanStartOption{trace.WithSpanKind(kind), trace.WithAttributes(
		attribute.String("messaging.system", "kelda"),
		attribute.String("messaging.operation.name", operation),
		attribute.String("messaging.operation.type", operation),
		attribute.String("messaging.destination.name", topic),
	)}
}

func placeAttributes(partition int32, offset int64) []attribute.KeyValue {
	return []attribute.KeyValue{
		attribute.String("messaging.destination.partition.id", strconv.Itoa(int(partition))),
		attribute.Int64("messaging.kelda.offset", offset),
	}
}

func endSpan(span trace.Span, err error) {
	if err != nil {
		kind := "_OTHER"
		if own, ok := err.(*Error); ok && own.Reason != "" {
			kind = string(own.Reason)
		} else if ok {
			kind = own.Code.String()
		}
		span.SetAttributes(attribute.String("error.type", kind))
		span.SetStatus(otelcodes.Error, err.Error())
	}
	span.End()
}
