package io.kelda.client;

/**
 * Records that were deleted before they were read, or that are damaged and were skipped.
 *
 * @param topic their topic
 * @param partition their partition
 * @param fromOffset where the reader or the consumer group was
 * @param toOffset where it goes on
 */
public record Gap(String topic, int partition, long fromOffset, long toOffset) {
  /** {@return whether compaction has dropped tombstones that the reader had not reached} */
  public boolean deletionsMissed() {
    return fromOffset == toOffset;
  }
}
