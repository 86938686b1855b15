package io.kelda.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.google.protobuf.Any;
import com.google.rpc.ErrorInfo;
import com.google.rpc.RetryInfo;
import io.grpc.Status;
import io.kelda.v1.Limits;
import io.kelda.v1.LogRecord;
import io.kelda.v1.ProduceWelcome;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.function.Supplier;

/** Messages that several tests need. */
final class Fixtures {
  static final ProduceWelcome WELCOME =
      ProduceWelcome.newBuilder()
          .setWindow(4)
          .setPartitionCount(3)
          .setTopicId(7)
          .setLimits(
              Limits.newBuilder()
                  .setRecordBytesMax(1000)
                  .setBatchBytesMax(2000)
                  .setBatchRecordsMax(100)
                  .setRecordHeadersMax(2))
          .build();

  private Fixtures() {}

  static Result<Receipt> result() {
    return new Result<>(new Unseen().source(Long::toString));
  }

  static LogRecord record(String key, String value) {
    return ProducerRecord.of(key, value).message();
  }

  static com.google.rpc.Status status(Status.Code code, String reason) {
    var info =
        ErrorInfo.newBuilder().setDomain("kelda").setReason(reason).putMetadata("topic", "t");
    return com.google.rpc.Status.newBuilder()
        .setCode(code.value())
        .addDetails(Any.pack(info.build()))
        .build();
  }

  static com.google.rpc.Status delayed(com.google.rpc.Status status, long seconds) {
    var retry = RetryInfo.newBuilder();
    retry.getRetryDelayBuilder().setSeconds(seconds);
    return status.toBuilder().addDetails(Any.pack(retry.build())).build();
  }

  static KeldaException error(Status.Code code, String reason) {
    return KeldaException.of(status(code, reason));
  }

  static <T> CompletableFuture<T> async(Supplier<T> action) {
    return CompletableFuture.supplyAsync(action, task -> new Thread(task).start());
  }

  static KeldaException failure(CompletableFuture<?> future) {
    return (KeldaException) assertThrows(CompletionException.class, future::join).getCause();
  }

  static void assertFails(Status.Code code, Runnable action) {
    assertEquals(code, assertThrows(KeldaException.class, action::run).code());
  }
}
