package io.kelda.client;

import io.kelda.v1.ErrorReason;
import io.kelda.v1.KeyWriter;
import java.util.Deque;
import java.util.UUID;
import java.util.concurrent.LinkedBlockingDeque;
import java.util.function.Function;

/** The idle writers of a client. Each costs the broker a session, so writes reuse them. */
final class Writers {
  private static final int IDLE_MAX = 1024;

  private volatile Deque<KeyWriter> idle = new LinkedBlockingDeque<>(IDLE_MAX);

  /** Gives a writer to all attempts of one write. */
  <T> T lend(Function<KeyWriter, T> write) {
    Deque<KeyWriter> home = idle;
    KeyWriter writer = home.pollLast();
    if (writer == null) {
      writer = KeyWriter.newBuilder().setId(UUID.randomUUID().toString()).build();
    }
    try {
      return write.apply(writer);
    } catch (KeldaException e) {
      // After a change of the principal, the broker would refuse the others too.
      if (e.reason() == ErrorReason.ERROR_REASON_SESSION_NOT_OWNED
          || e.reason() == ErrorReason.ERROR_REASON_PRODUCER_FENCED) {
        idle = new LinkedBlockingDeque<>(IDLE_MAX);
      }
      throw e;
    } finally {
      if (writer.getSequence() < Integer.MAX_VALUE) {
        home.offerLast(writer.toBuilder().setSequence(writer.getSequence() + 1).build());
      }
    }
  }
}
