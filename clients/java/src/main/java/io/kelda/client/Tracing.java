package io.kelda.client;

import io.grpc.Status;
import io.kelda.v1.LogRecord;
import java.util.List;
import java.util.Set;
import java.util.function.Function;
import java.util.function.Supplier;

/**
 * Spans of one producer or member. This type knows nothing of OpenTelemetry, and makes none: it
 * only copies the trace of a handler's input to the records that the handler sends.
 */
class Tracing {
  private static final boolean HAS_API = hasApi();
  private static final String PARENT = "traceparent";
  private static final Set<String> KEYS = Set.of(PARENT, "tracestate");

  /** The record of the current handler, if that has a trace. */
  private static final ScopedValue<LogRecord> INPUT = ScopedValue.newInstance();

  /** The call of a handler. */
  interface Work {
    void run() throws Exception;
  }

  static Tracing create() {
    return HAS_API ? OpenTelemetryTracing.fromGlobal() : new Tracing();
  }

  /** The record to send in place of {@code record}. Its span ends with {@code result}. */
  LogRecord send(String topic, LogRecord record, Result<Receipt> result) {
    return propagate(record);
  }

  /** The record with the current trace, and without a span of its own. */
  LogRecord propagate(LogRecord record) {
    if (!INPUT.isBound() || isTraced(record)) {
      return record;
    }
    var trace = INPUT.get().getHeadersList().stream().filter(it -> KEYS.contains(it.getKey()));
    return record.toBuilder().addAllHeaders(trace.toList()).build();
  }

  /** Calls a handler. */
  void process(String group, List<StoredRecord> records, Work work) throws Exception {
    LogRecord input = records.getFirst().message();
    if (!isTraced(input)) {
      work.run();
      return;
    }
    ScopedValue.where(INPUT, input)
        .call(() -> {
          work.run();
          return null;
        });
  }

  /**
   * A trace must not cost records their delivery. A call that is refused for a size has stored
   * nothing, so it is made again with the plain records.
   */
  static <R, T> T orUntraced(Function<R, T> call, R traced, Supplier<R> untraced) {
    try {
      return call.apply(traced);
    } catch (KeldaException e) {
      // The library's own checks give no reason.
      boolean isTooLarge =
          e.code() == Status.Code.INVALID_ARGUMENT
              && e.reasonText().map(it -> it.endsWith("_TOO_LARGE")).orElse(true);
      R plain = isTooLarge ? untraced.get() : traced;
      if (plain.equals(traced)) {
        throw e;
      }
      return call.apply(plain);
    }
  }

  private static boolean isTraced(LogRecord record) {
    for (int index = 0; index < record.getHeadersCount(); index++) {
      if (record.getHeaders(index).getKey().equals(PARENT)) {
        return true;
      }
    }
    return false;
  }

  private static boolean hasApi() {
    try {
      Class.forName("io.opentelemetry.api.GlobalOpenTelemetry");
      return true;
    } catch (ClassNotFoundException e) {
      return false;
    }
  }
}
