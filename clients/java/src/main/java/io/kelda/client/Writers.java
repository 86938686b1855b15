package io.kelda.client;

import io.grpc.MethodDescriptor;
import io.grpc.Status;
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

  /** Makes one write. It replaces a refused writer once, unless an attempt may have been stored. */
  <Q, R> R write(Nodes nodes, MethodDescriptor<Q, R> method, Function<KeyWriter, Q> requestOf) {
    for (boolean isFirst = true; ; isFirst = false) {
      Deque<KeyWriter> home = idle;
      KeyWriter writer = isFirst ? home.pollLast() : null;
      if (writer == null) {
        writer = KeyWriter.newBuilder().setId(UUID.randomUUID().toString()).build();
      }
      Q request = requestOf.apply(writer);
      var link = new Link<>(nodes, method, request, new Signal());
      try (link) {
        return link.await(request);
      } catch (KeldaException e) {
        if (e.reason() != ErrorReason.ERROR_REASON_SESSION_NOT_OWNED
            && e.reason() != ErrorReason.ERROR_REASON_PRODUCER_FENCED) {
          throw link.isInDoubt() ? inDoubt(e) : e;
        }
        // After a change of the principal, the broker would refuse the others too.
        idle = new LinkedBlockingDeque<>(IDLE_MAX);
        if (!isFirst || link.isInDoubt()) {
          throw link.isInDoubt() ? inDoubt(e) : e;
        }
      } finally {
        if (writer.getSequence() < Integer.MAX_VALUE) {
          home.offerLast(writer.toBuilder().setSequence(writer.getSequence() + 1).build());
        }
      }
    }
  }

  /** A lost grant or a full index refuses only the last attempt, and not an earlier one. */
  private static KeldaException inDoubt(KeldaException e) {
    String message = "an attempt may be stored, and its repeat was refused: " + e.getMessage();
    return switch (e.code()) {
      case FAILED_PRECONDITION, PERMISSION_DENIED, UNAUTHENTICATED ->
          new KeldaException(Status.Code.UNAVAILABLE, message, e);
      default -> e;
    };
  }
}
