package io.kelda.client;

import io.kelda.v1.Credit;

/** The credit of one stream. Together with the backlog, it stays within a window. */
final class Credits {
  private static final long WINDOW_BYTES = 16 << 20;

  /** A partition has no other reader, so reading ahead takes nothing from anybody. */
  private static final int LOG_PREFETCH_RECORDS = 1_000;

  /** Small records take much more memory than their bytes. */
  private static final int LOG_PREFETCH_HANDLERS_MAX = 32;

  private final long prefetch;
  private final long windowRecords;

  /** Granted and not spent; negative if overdrawn. */
  private long openRecords;

  private long openBytes;

  Credits(int concurrency, boolean isLog) {
    prefetch = isLog ? LOG_PREFETCH_RECORDS * Math.min(concurrency, LOG_PREFETCH_HANDLERS_MAX) : 0;
    windowRecords = concurrency + prefetch;
  }

  void spend(Credit used) {
    openRecords -= used.getRecords();
    openBytes -= used.getBytes();
  }

  /** Credit for the room that is free; null if that is not worth a message. */
  Credit grant(Backlog backlog) {
    long freeRecords = windowRecords - backlog.waiting() - backlog.running();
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
    openRecords += records;
    openBytes += bytes;
    return Credit.newBuilder().setRecords(records).setBytes(bytes).build();
  }
}
