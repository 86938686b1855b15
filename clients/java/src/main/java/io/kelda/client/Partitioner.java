package io.kelda.client;

import java.nio.ByteBuffer;
import java.nio.ByteOrder;

/** Maps keys to partitions as the broker does, and as Kafka's default partitioner does. */
public final class Partitioner {
  private static final int SEED = 0x9747b28c;
  private static final int MULTIPLIER = 0x5bd1e995;

  private Partitioner() {}

  /**
   * {@return the partition of a key}
   *
   * @param key the key
   * @param partitionCount number of partitions of the topic, at least 1
   */
  public static int partition(byte[] key, int partitionCount) {
    return partition(ByteBuffer.wrap(key), partitionCount);
  }

  static int partition(ByteBuffer key, int partitionCount) {
    return (murmur2(key.order(ByteOrder.LITTLE_ENDIAN)) & Integer.MAX_VALUE) % partitionCount;
  }

  private static int murmur2(ByteBuffer key) {
    int hash = SEED ^ key.remaining();
    while (key.remaining() >= Integer.BYTES) {
      int word = key.getInt() * MULTIPLIER;
      hash = hash * MULTIPLIER ^ (word ^ word >>> 24) * MULTIPLIER;
    }
    if (key.hasRemaining()) {
      for (int shift = 0; key.hasRemaining(); shift += Byte.SIZE) {
        hash ^= Byte.toUnsignedInt(key.get()) << shift;
      }
      hash *= MULTIPLIER;
    }
    hash = (hash ^ hash >>> 13) * MULTIPLIER;
    return hash ^ hash >>> 15;
  }
}
