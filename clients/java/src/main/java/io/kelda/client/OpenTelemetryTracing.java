package io.kelda.client;

import com.google.protobuf.ByteString;
import io.kelda.v1.Header;
import io.kelda.v1.LogRecord;
import io.opentelemetry.api.GlobalOpenTelemetry;
import io.opentelemetry.api.OpenTelemetry;
import io.opentelemetry.api.trace.Span;
import io.opentelemetry.api.trace.SpanBuilder;
import io.opentelemetry.api.trace.SpanKind;
import io.opentelemetry.api.trace.StatusCode;
import io.opentelemetry.api.trace.Tracer;
import io.opentelemetry.api.trace.TracerProvider;
import io.opentelemetry.api.trace.propagation.W3CTraceContextPropagator;
import io.opentelemetry.context.Context;
import io.opentelemetry.context.Scope;
import io.opentelemetry.context.propagation.TextMapGetter;
import java.util.List;

/** Spans by the messaging conventions. The JVM loads this class only if the API is there. */
final class OpenTelemetryTracing extends Tracing {
  private static final W3CTraceContextPropagator W3C = W3CTraceContextPropagator.getInstance();
  private static final Headers HEADERS = new Headers();

  private final Tracer tracer;
  private final boolean hasSdk;

  OpenTelemetryTracing(TracerProvider provider) {
    this.tracer = provider.get("io.kelda.client");
    this.hasSdk = provider != TracerProvider.noop();
  }

  static Tracing fromGlobal() {
    OpenTelemetry global;
    try {
      global = GlobalOpenTelemetry.getOrNoop();
    } catch (NoSuchMethodError e) {
      // An older API has only this way, after which the program can no longer install an SDK.
      global = GlobalOpenTelemetry.get();
    }
    return new OpenTelemetryTracing(global.getTracerProvider());
  }

  @Override
  LogRecord send(String topic, LogRecord record, Result<Receipt> result) {
    if (!hasSdk && !Span.current().getSpanContext().isValid()) {
      return record;
    }
    Span span = span("send", topic, SpanKind.PRODUCER).startSpan();
    if (span.isRecording()) {
      result.peek((receipt, error) -> {
        if (error == null) {
          locate(span, receipt.partition(), receipt.offset());
        } else {
          fail(span, error);
        }
        span.end();
      });
    }
    return inject(record, span);
  }

  @Override
  LogRecord propagate(LogRecord record) {
    return Span.current().getSpanContext().isValid() ? inject(record, Span.current()) : record;
  }

  private static LogRecord inject(LogRecord record, Span span) {
    if (HEADERS.get(record, "traceparent") != null) {
      return record;
    }
    LogRecord.Builder traced = record.toBuilder();
    W3C.inject(
        Context.root().with(span),
        traced,
        (into, key, value) ->
            into.addHeaders(
                Header.newBuilder().setKey(key).setValue(ByteString.copyFromUtf8(value))));
    return traced.build();
  }

  @Override
  void process(String group, List<StoredRecord> records, Work work) throws Exception {
    StoredRecord record = records.get(0);
    Context parent = W3C.extract(Context.root(), record.message(), HEADERS);
    if (!hasSdk && parent == Context.root()) {
      work.run();
      return;
    }
    SpanBuilder builder =
        span("process", record.topic(), SpanKind.CONSUMER)
            .setParent(parent)
            .setAttribute("messaging.consumer.group.name", group);
    if (records.size() > 1) {
      builder.setAttribute("messaging.batch.message_count", records.size());
      for (StoredRecord other : records.subList(1, records.size())) {
        Context sent = W3C.extract(Context.root(), other.message(), HEADERS);
        builder.addLink(Span.fromContext(sent).getSpanContext());
      }
    }
    Span span = builder.startSpan();
    locate(span, record.partition(), record.offset());
    Scope scope = span.makeCurrent();
    try (scope) {
      work.run();
    } catch (Exception | Error e) {
      fail(span, e);
      throw e;
    } finally {
      span.end();
    }
  }

  private SpanBuilder span(String operation, String topic, SpanKind kind) {
    return tracer
        .spanBuilder(operation + " " + topic)
        .setSpanKind(kind)
        .setAttribute("messaging.system", "kelda")
        .setAttribute("messaging.operation.name", operation)
        .setAttribute("messaging.operation.type", operation)
        .setAttribute("messaging.destination.name", topic);
  }

  private static void locate(Span span, int partition, long offset) {
    span.setAttribute("messaging.destination.partition.id", Integer.toString(partition));
    span.setAttribute("messaging.kelda.offset", offset);
  }

  private static void fail(Span span, Throwable error) {
    String type =
        error instanceof KeldaException ours
            ? ours.reasonText().orElse(ours.code().name())
            : error.getClass().getName();
    span.setStatus(StatusCode.ERROR).setAttribute("error.type", type);
  }

  private static final class Headers implements TextMapGetter<LogRecord> {
    @Override
    @SuppressWarnings("deprecation") // Older versions of the API need it.
    public Iterable<String> keys(LogRecord record) {
      return record.getHeadersList().stream().map(Header::getKey).toList();
    }

    @Override
    public String get(LogRecord record, String key) {
      for (Header header : record.getHeadersList()) {
        if (header.getKey().equals(key)) {
          return header.getValue().toStringUtf8();
        }
      }
      return null;
    }
  }
}
