package io.kelda.client;

import io.grpc.Status;
import io.kelda.v1.ErrorReason;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.function.LongFunction;
import java.util.function.Predicate;

/** The errors of a client's producers and members that no caller has seen. A close raises them. */
final class Unseen {
  /** Beyond this, the oldest are only in the log. */
  private static final int TALLIES_MAX = 1_000;

  /** Errors are counted by kind, so that a million lost records take no more room than one. */
  private record Kind(Source source, Status.Code code, ErrorReason reason) {}

  private static final class Tally {
    final Throwable first;
    long count;

    Tally(Throwable first) {
      this.first = first;
    }
  }

  /** One producer or member. */
  final class Source {
    private final LongFunction<String> summary;

    private Source(LongFunction<String> summary) {
      this.summary = summary;
    }

    /** Counts an error, and returns the action that takes it back. */
    Runnable add(Throwable error) {
      var kind =
          error instanceof KeldaException ours
              ? new Kind(this, ours.code(), ours.reason())
              : new Kind(this, null, null);
      return count(kind, error);
    }

    /** Its errors, which count as seen from now on. */
    List<KeldaException> take() {
      return Unseen.this.take(source -> source == this);
    }
  }

  private final Map<Kind, Tally> tallies = new LinkedHashMap<>();

  /** Throws the first error, if there is one, with the others as suppressed. */
  static void raise(List<? extends RuntimeException> errors) {
    if (!errors.isEmpty()) {
      errors.stream().skip(1).forEach(errors.get(0)::addSuppressed);
      throw errors.get(0);
    }
  }

  /** {@code summary} says what so many errors of the source mean. */
  Source source(LongFunction<String> summary) {
    return new Source(summary);
  }

  /** All errors, which count as seen from now on. */
  List<KeldaException> take() {
    return take(source -> true);
  }

  List<KeldaException> peek() {
    return peek(source -> true);
  }

  private synchronized List<KeldaException> take(Predicate<Source> isWanted) {
    List<KeldaException> errors = peek(isWanted);
    tallies.keySet().removeIf(kind -> isWanted.test(kind.source()));
    return errors;
  }

  private synchronized List<KeldaException> peek(Predicate<Source> isWanted) {
    var errors = new ArrayList<KeldaException>();
    tallies.forEach((kind, tally) -> {
      if (isWanted.test(kind.source())) {
        errors.add(KeldaException.wrap(kind.source().summary.apply(tally.count), tally.first));
      }
    });
    // Programs go on after an invalid record, so its error must not stand for any other.
    errors.sort(Comparator.comparing(error -> error.violation().isPresent()));
    return errors;
  }

  private synchronized Runnable count(Kind kind, Throwable error) {
    Tally tally = tallies.computeIfAbsent(kind, it -> new Tally(error));
    tally.count++;
    if (tallies.size() > TALLIES_MAX) {
      tallies.remove(tallies.keySet().iterator().next());
    }
    return () -> discount(kind, tally);
  }

  private synchronized void discount(Kind kind, Tally tally) {
    if (--tally.count == 0) {
      tallies.remove(kind, tally);
    }
  }
}
