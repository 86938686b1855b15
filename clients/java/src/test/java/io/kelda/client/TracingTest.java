package io.kelda.client;

import static io.opentelemetry.api.common.AttributeKey.stringKey;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.google.protobuf.ByteString;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import io.kelda.v1.JobServiceGrpc;
import io.kelda.v1.LogRecord;
import io.kelda.v1.TableServiceGrpc;
import io.kelda.v1.TransactionServiceGrpc;
import io.opentelemetry.api.trace.Span;
import io.opentelemetry.api.trace.SpanContext;
import io.opentelemetry.api.trace.SpanKind;
import io.opentelemetry.api.trace.StatusCode;
import io.opentelemetry.api.trace.TraceFlags;
import io.opentelemetry.api.trace.TraceState;
import io.opentelemetry.context.Context;
import io.opentelemetry.context.Scope;
import io.opentelemetry.sdk.testing.exporter.InMemorySpanExporter;
import io.opentelemetry.sdk.trace.SdkTracerProvider;
import io.opentelemetry.sdk.trace.data.SpanData;
import io.opentelemetry.sdk.trace.export.SimpleSpanProcessor;
import java.io.IOException;
import java.time.Instant;
import java.util.List;
import java.util.function.Function;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

class TracingTest {
  static final Span SPAN =
      Span.wrap(
          SpanContext.create(
              "a".repeat(32), "b".repeat(16), TraceFlags.getSampled(), TraceState.getDefault()));

  private static final LogRecord RECORD = Fixtures.record("k", "v");

  @Test
  void withoutAnSdkOnlyACurrentContextAddsAHeader() {
    Tracing tracing = Tracing.create();
    assertSame(RECORD, tracing.send("t", RECORD, Fixtures.result()));
    Scope scope = SPAN.makeCurrent();
    try (scope) {
      LogRecord traced = tracing.send("t", RECORD, Fixtures.result());
      assertEquals(
          "00-" + "a".repeat(32) + "-" + "b".repeat(16) + "-01",
          traced.getHeaders(0).getValue().toStringUtf8());
      assertSame(traced, tracing.send("t", traced, Fixtures.result()));
    }
  }

  @Test
  void withoutOpenTelemetryTheOutputsOfAHandlerGetTheTraceOfItsInput() throws Exception {
    var tracing = new Tracing();
    var traced = RECORD.toBuilder();
    traced.addHeadersBuilder().setKey("traceparent").setValue(ByteString.copyFromUtf8("parent"));
    traced.addHeadersBuilder().setKey("tracestate").setValue(ByteString.copyFromUtf8("state"));
    LogRecord output = traced.build();
    traced.addHeadersBuilder().setKey("other");
    var input = new StoredRecord("t", 0, 1, 1, Instant.EPOCH, traced.build());
    tracing.process(
        "g",
        List.of(input),
        () -> {
          assertEquals(output, tracing.propagate(RECORD));
          assertEquals(output, new Tracing().send("t", RECORD, Fixtures.result()));
          assertSame(output, tracing.propagate(output));
        });
    assertSame(RECORD, tracing.propagate(RECORD));
  }

  @Test
  @Timeout(value = 20, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
  void aCallThatIsTooLargeIsRepeatedWithoutTheTrace() throws Exception {
    var record = ProducerRecord.of("k", "v");
    assertRepeatedPlain(TableServiceGrpc.getPutKeyMethod(), it -> it.kv("t").put(record));
    assertRepeatedPlain(
        JobServiceGrpc.getAddJobMethod(), it -> it.addJob("t", "g", "k").send(record));
    assertRepeatedPlain(
        TransactionServiceGrpc.getTransactMethod(),
        it -> it.transact().send(List.of(new Output("t", record))));
  }

  private static void assertRepeatedPlain(
      MethodDescriptor<?, ?> method, Function<Client, Object> call) throws Exception {
    try (var broker = new ScriptedBroker<>(method);
        var client = Client.builder(broker.address()).build()) {
      var result = Fixtures.async(Context.root().with(SPAN).wrapSupplier(() -> call.apply(client)));
      for (boolean isTraced : List.of(true, false)) {
        var attempt = broker.accept();
        assertEquals(isTraced, attempt.take().toString().contains("traceparent"));
        attempt.fail(Fixtures.status(Status.Code.INVALID_ARGUMENT, "RECORD_TOO_LARGE"));
      }
      assertEquals(Status.Code.INVALID_ARGUMENT, Fixtures.failure(result).code());
    }
  }

  @Test
  void theProcessSpanIsBelowTheSendSpan() {
    var exporter = InMemorySpanExporter.create();
    try (var sdk =
        SdkTracerProvider.builder()
            .addSpanProcessor(SimpleSpanProcessor.create(exporter))
            .build()) {
      var tracing = new OpenTelemetryTracing(sdk);
      var result = Fixtures.result();
      var record = new StoredRecord("t", 0, 1, 1, Instant.EPOCH, tracing.send("t", RECORD, result));
      result.complete(new Receipt(0, 1));
      Tracing.Work failing =
          () -> {
            throw new IOException();
          };
      assertThrows(IOException.class, () -> tracing.process("g", List.of(record), failing));
      List<SpanData> spans = exporter.getFinishedSpanItems();
      assertEquals(List.of("send t", "process t"), spans.stream().map(SpanData::getName).toList());
      assertEquals(spans.get(0).getSpanId(), spans.get(1).getParentSpanId());
      assertEquals(
          List.of(SpanKind.PRODUCER, SpanKind.CONSUMER),
          spans.stream().map(SpanData::getKind).toList());
      assertEquals("t", spans.get(0).getAttributes().get(stringKey("messaging.destination.name")));
      assertEquals(
          "g", spans.get(1).getAttributes().get(stringKey("messaging.consumer.group.name")));
      assertEquals(StatusCode.ERROR, spans.get(1).getStatus().getStatusCode());
    }
  }

  @Test
  void aSpanIsNoCallerAndABatchLinksItsFurtherRecords() throws Exception {
    var exporter = InMemorySpanExporter.create();
    try (var sdk =
        SdkTracerProvider.builder()
            .addSpanProcessor(SimpleSpanProcessor.create(exporter))
            .build()) {
      var tracing = new OpenTelemetryTracing(sdk);
      var unseen = new Unseen();
      var result = new Result<Receipt>(unseen.source(Long::toString));
      var record = new StoredRecord("t", 0, 1, 1, Instant.EPOCH, tracing.send("t", RECORD, result));
      result.fail(new IOException());
      assertEquals(1, unseen.take().size());
      tracing.process("g", List.of(record, record), () -> {});
      List<SpanData> spans = exporter.getFinishedSpanItems();
      assertEquals(
          spans.get(0).getSpanId(), spans.get(1).getLinks().get(0).getSpanContext().getSpanId());
    }
  }
}
