package io.kelda.client;

import io.kelda.v1.LogRecord;
import java.util.List;

/** Spans of one producer or member. This type knows nothing of OpenTelemetry, and does nothing. */
class Tracing {
  private static final boolean HAS_API = hasApi();

  /** The call of a handler. */
  interface Work {
    void run() throws Exception;
  }

  static Tracing create() {
    return HAS_API ? OpenTelemetryTracing.fromGlobal() : new Tracing();
  }

  /** The record to send in place of {@code record}. Its span ends with {@code result}. */
  LogRecord send(String topic, LogRecord record, Result<Receipt> result) {
    return record;
  }

  /** The record with the current trace, and without a span of its own. */
  LogRecord propagate(LogRecord record) {
    return record;
  }

  /** Calls a handler. */
  void process(String group, List<StoredRecord> records, Work work) throws Exception {
    work.run();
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
