package io.kelda.client;

import static io.kelda.client.Fixtures.failure;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.grpc.Status;
import io.kelda.v1.RecordViolation;
import java.io.IOException;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.Consumer;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;

/** The uses of a future that count as seeing its error. */
class ResultTest {
  private final Unseen unseen = new Unseen();
  private final Unseen.Source source = unseen.source(Long::toString);

  @Test
  void aCallbackSeesAnErrorOnlyIfItTakesErrors() {
    assertFalse(isSeenBy(it -> {}));
    assertFalse(isSeenBy(it -> it.thenAccept(value -> {})));
    assertFalse(isSeenBy(it -> it.getNow(null)));
    assertFalse(isSeenBy(it -> it.isCompletedExceptionally()));
    assertFalse(
        isSeenBy(
            it -> assertThrows(TimeoutException.class, () -> it.get(1, TimeUnit.MILLISECONDS))));
    assertTrue(isSeenBy(it -> it.whenComplete((value, error) -> {})));
    assertTrue(isSeenBy(it -> it.handleAsync((value, error) -> null, Runnable::run)));
    assertTrue(isSeenBy(it -> it.thenAccept(value -> {}).exceptionally(error -> null)));
    assertTrue(isSeenBy(it -> CompletableFuture.allOf(it)));
    assertTrue(isSeenBy(it -> CompletableFuture.allOf(it.thenAccept(value -> {}))));
  }

  @Test
  void anInvalidRecordDoesNotHideTheLossOfAValidOne() {
    source.add(KeldaException.invalidRecord(RecordViolation.getDefaultInstance()));
    source.add(KeldaException.timeout("late"));
    var error = assertThrows(KeldaException.class, () -> Unseen.raise(source.take()));
    assertEquals(Status.Code.DEADLINE_EXCEEDED, error.code());
    assertEquals(1, error.getSuppressed().length);
  }

  @Test
  void aTimeLimitHoldsButSeesNoError() {
    assertFalse(isSeenBy(it -> it.orTimeout(1, TimeUnit.HOURS).thenAccept(value -> {})));
    assertFalse(isSeenBy(it -> it.completeOnTimeout(null, 1, TimeUnit.HOURS)));
    assertTrue(isSeenBy(it -> it.orTimeout(1, TimeUnit.HOURS).exceptionally(error -> null)));
    var late = new Result<Void>(source).orTimeout(1, TimeUnit.MILLISECONDS);
    assertEquals(TimeoutException.class, late.handle((value, error) -> error.getClass()).join());
    assertEquals("x", new Result<>(source).completeOnTimeout("x", 1, TimeUnit.MILLISECONDS).join());
  }

  @Test
  void aLaterWaitTakesBackOnlyItsOwnError() {
    var results = Stream.generate(() -> new Result<Void>(source)).limit(5).toList();
    results.forEach(it -> it.fail(KeldaException.timeout("late")));
    failure(results.get(0));
    failure(results.get(0));
    assertThrows(ExecutionException.class, results.get(1).thenRun(() -> {})::get);
    assertEquals(List.of(), unseen.source(Long::toString).take());
    assertEquals("3: late", source.take().get(0).getMessage());
  }

  private boolean isSeenBy(Consumer<CompletableFuture<Void>> use) {
    var result = new Result<Void>(source);
    use.accept(result);
    result.fail(new IOException());
    return unseen.take().isEmpty();
  }
}
