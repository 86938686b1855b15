package io.kelda.client;

/**
 * Limits the bytes in flight to those that the link carries in a few seconds. More would only delay
 * the heartbeats of other streams, and be sent twice after a cut. On a LAN it reaches its maximum
 * within some round trips.
 */
final class Window {
  /** About how long the bytes in flight should take. */
  static final long ACK_TARGET_MS = 3_000;

  /** It fills a link of 256 kbit/s. */
  static final int BYTES_MIN = 32 << 10;

  private static final int BYTES_FIRST = 256 << 10;

  /** Half of what may wait for a quota without holding up the connection. */
  private static final int BYTES_MAX = 8 << 20;

  /** Where nginx cuts a stream by default. */
  private static final int PROXY_BODY_BYTES = 1 << 20;

  private int limit = BYTES_FIRST;

  /** The bytes of the present stream. */
  private long acked;

  /** Keeps it small until a stream has outlived the limit of a proxy. */
  private boolean wasCut;

  int limit() {
    return limit;
  }

  /** The size that further batches should keep. */
  int batchBytes() {
    return wasCut || limit < BYTES_FIRST ? limit : Integer.MAX_VALUE;
  }

  boolean hasAcks() {
    return acked > 0;
  }

  /** Takes the size of a batch, the bytes that were in flight with it, and the time of its ack. */
  void acknowledge(int bytes, long flying, long took) {
    acked += bytes;
    wasCut &= acked <= PROXY_BODY_BYTES;
    if (took > ACK_TARGET_MS) {
      limit = Math.clamp(flying * ACK_TARGET_MS / took, BYTES_MIN, limit);
    } else if (took < ACK_TARGET_MS / 2 && !wasCut && 2 * flying >= limit) {
      // Only a window that is in use proves the link.
      limit = Math.min(limit + bytes, BYTES_MAX);
    }
  }

  /** A stream has broken while it owed acks. */
  void cut() {
    wasCut = true;
    limit = Math.max(Math.min(limit, BYTES_FIRST) / (hasAcks() ? 1 : 2), BYTES_MIN);
  }

  void restart() {
    acked = 0;
  }
}
