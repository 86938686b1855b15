package io.kelda.client;

import io.grpc.Status;
import java.util.Map;
import java.util.SortedMap;
import java.util.TreeMap;
import java.util.stream.Collectors;

/**
 * Where a reader is. Its text, such as {@code 7:0=120,1=88}, is the same in all Kelda clients. Save
 * that text: it also has the {@linkplain #horizon horizons}, which a copy of the offsets loses and
 * {@code equals} ignores.
 *
 * @param topicId id of the topic, without a sign; the offsets mean nothing in another one
 * @param offsets the next offset of each partition
 */
public record Position(long topicId, SortedMap<Integer, Long> offsets) {
  /**
   * Copies the offsets.
   *
   * @param topicId id of the topic
   * @param offsets the next offset of each partition
   */
  public Position {
    offsets = offsets instanceof Offsets ? offsets : new Offsets(offsets, Map.of());
  }

  /**
   * {@return the position of a text}
   *
   * @param text as {@link #toString()} writes it
   * @throws KeldaException INVALID_ARGUMENT for any other text
   */
  public static Position parse(String text) {
    try {
      String[] halves = split(text, ":");
      var offsets = new TreeMap<Integer, Long>();
      var horizons = new TreeMap<Integer, Long>();
      for (String entry : halves[1].split(",", -1)) {
        String[] pair = split(entry, "=");
        int partition = Integer.parseInt(digits(pair[0]));
        if (!offsets.isEmpty() && partition <= offsets.lastKey()) {
          throw new IllegalArgumentException("its partitions do not ascend");
        }
        String[] numbers = pair[1].split("~", 2);
        offsets.put(partition, Long.parseLong(digits(numbers[0])));
        if (numbers.length == 2) {
          horizons.put(partition, Long.parseLong(digits(numbers[1])));
          if (horizons.get(partition) <= offsets.get(partition)) {
            throw new IllegalArgumentException("a horizon does not exceed its offset");
          }
        }
      }
      return new Position(
          Long.parseUnsignedLong(digits(halves[0])), new Offsets(offsets, horizons));
    } catch (IllegalArgumentException e) {
      throw new KeldaException(Status.Code.INVALID_ARGUMENT, "write a position as 7:0=120,1=88", e);
    }
  }

  /**
   * Returns the tombstone horizon, as in {@code 7:0=120~500}. It reveals missed deletions.
   *
   * @param partition from 0
   * @return 0 unless it exceeds the offset
   */
  public long horizon(int partition) {
    return ((Offsets) offsets).horizon(partition);
  }

  /** {@return the text to save} */
  @Override
  public String toString() {
    return offsets.keySet().stream()
        .map(it -> it + "=" + offsets.get(it) + (horizon(it) > 0 ? "~" + horizon(it) : ""))
        .collect(Collectors.joining(",", Long.toUnsignedString(topicId) + ":", ""));
  }

  private static String[] split(String text, String separator) {
    String[] parts = text.split(separator, -1);
    if (parts.length != 2) {
      throw new IllegalArgumentException("expected one " + separator);
    }
    return parts;
  }

  /** The parsers of the JDK also take signs, and digits of other scripts. */
  private static String digits(String text) {
    if (!text.chars().allMatch(c -> c >= '0' && c <= '9')) {
      throw new IllegalArgumentException("expected digits");
    }
    return text;
  }
}
