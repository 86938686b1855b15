package io.kelda.client;

import io.grpc.Status;
import java.util.Collections;
import java.util.SortedMap;
import java.util.TreeMap;
import java.util.stream.Collectors;

/**
 * Where a reader is. Its text, such as {@code 7:0=120,1=88}, is the same in all Kelda clients.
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
    offsets = Collections.unmodifiableSortedMap(new TreeMap<>(offsets));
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
      for (String entry : halves[1].split(",", -1)) {
        String[] pair = split(entry, "=");
        int partition = Integer.parseInt(digits(pair[0]));
        if (!offsets.isEmpty() && partition <= offsets.lastKey()) {
          throw new IllegalArgumentException("its partitions do not ascend");
        }
        offsets.put(partition, Long.parseLong(digits(pair[1])));
      }
      return new Position(Long.parseUnsignedLong(digits(halves[0])), offsets);
    } catch (IllegalArgumentException e) {
      throw new KeldaException(Status.Code.INVALID_ARGUMENT, "write a position as 7:0=120,1=88", e);
    }
  }

  /** {@return the text to save} */
  @Override
  public String toString() {
    return offsets.entrySet().stream()
        .map(entry -> entry.getKey() + "=" + entry.getValue())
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
