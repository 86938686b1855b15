package io.kelda.client;

import io.grpc.ClientStreamTracer;
import io.grpc.Metadata;

/**
 * What a client knows of the link to one node. On a slow link, one message may take minutes, and
 * all others wait behind it. gRPC shows the parts of a message that arrives, but not those of one
 * that leaves.
 */
final class Traffic extends ClientStreamTracer.Factory {
  /** A smaller upload delays no answer by much. */
  static final int LARGE_BYTES = 32 << 10;

  /** The longest that moving bytes excuse a missing message. */
  static final long TRANSFER_MS_MAX = 15 * 60_000;

  /** A message that takes longer shows a slow link. Quicker ones hold no other stream up. */
  private static final long SLOW_MESSAGE_MS = 100;

  /** An upload is expected to reach a quarter of 256 kbit/s. */
  private static final long SLOW_BYTES_PER_MS = 8;

  private static final long FAST_BYTES_PER_MS = 1_000;

  /** How long a link counts as congested after a timeout that it may have caused. */
  private static final long CONGESTED_MS = 120_000;

  private volatile long movedAt = -Call.ANSWER_MS;

  /** Since when bytes have moved without a long pause. */
  private volatile long movingSince;

  /** Whether the last large upload has proved that none needs extra time. */
  private volatile boolean isFast;

  private volatile long congestedUntil;

  @Override
  public ClientStreamTracer newClientStreamTracer(
      ClientStreamTracer.StreamInfo info, Metadata headers) {
    return new ClientStreamTracer() {
      private long begunAt;

      @Override
      public void inboundMessage(int number) {
        begunAt = Clock.now();
      }

      @Override
      public void inboundWireSize(long bytes) {
        long now = Clock.now();
        if (now - begunAt >= SLOW_MESSAGE_MS) {
          move(now);
        }
      }
    };
  }

  void move(long now) {
    if (now - movedAt >= Call.ANSWER_MS) {
      movingSince = now;
    }
    movedAt = now;
  }

  /** The last time that a part of a slow message has arrived. */
  long movedAt() {
    return movedAt;
  }

  /**
   * The last sign of life in a wait, or its start. Bytes that began to move after the longest
   * silence come too late: this process may have been frozen.
   */
  long aliveAt(long since, long silenceMax) {
    long at = Math.clamp(movedAt, since, since + TRANSFER_MS_MAX);
    return movingSince - since <= silenceMax ? at : since;
  }

  /** How long so many bytes may be on their way unseen. */
  long uploadTime(long bytes) {
    return isFast || bytes < LARGE_BYTES ? 0 : bytes / SLOW_BYTES_PER_MS;
  }

  /** Takes the time from the start of an upload to its answer. */
  void uploaded(long bytes, long took) {
    if (bytes >= LARGE_BYTES && took <= bytes / FAST_BYTES_PER_MS) {
      isFast = true;
    } else if (bytes >= LARGE_BYTES && took > Window.ACK_TARGET_MS) {
      isFast = false;
    }
  }

  /** A large upload has got no answer in time. */
  void doubtSpeed() {
    isFast = false;
  }

  /** Keepalive has given a connection up during a transfer, so its ping may have been queued. */
  void congest(long now) {
    congestedUntil = now + CONGESTED_MS;
  }

  boolean isCongested(long now) {
    return now < congestedUntil;
  }
}
