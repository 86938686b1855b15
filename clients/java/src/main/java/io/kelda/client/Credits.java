package io.kelda.client;

import io.kelda.v1.Credit;

/** The credit of one stream. Together with the backlog, it stays within a window. */
final class Credits {
  private static final long WINDOW_BYTES = 16 << 20;

  private final Capacity capacity;

  /** Granted and not spent; negative if overdrawn. */
  private long openRecords;

  private long openBytes;

  Credits(Capacity capacity) {
    this.capacity = capacity;
  }

  void spend(Credit used) {
    openRecords -= used.getRecords();
    openBytes -= used.getBytes();
  }

  void grant(Credit credit) {
    openRecords += credit.getRecords();
    openBytes += credit.getBytes();
  }

  /** Credit for the room that is free; null if that is not worth a message. */
  Credit due(Backlog backlog, long prefetch) {
    long freeHandlers = capacity.concurrency() - backlog.running();
    long freeRecords = freeHandlers * capacity.batchRecords() + prefetch - backlog.waiting();
    long freeBytes = WINDOW_BYTES - backlog.bytes();
    if (freeRecords <= 0 || freeBytes <= 0) {
      return null;
    }
    long records = Math.max(0, freeRecords - openRecords);
    long bytes = Math.max(0, freeBytes - openBytes);
    boolean isStarved = backlog.waiting() == 0 && Math.min(openRecords, openBytes) <= 0;
    if (!isStarved && records <= prefetch / 2 && bytes <= WINDOW_BYTES / 2) {
      return null;
    }
    return Credit.newBuilder().setRecords(records).setBytes(bytes).build();
  }
}
