package io.kelda.client;

import java.io.Serializable;
import java.util.AbstractMap;
import java.util.Collections;
import java.util.Comparator;
import java.util.Map;
import java.util.Set;
import java.util.SortedMap;
import java.util.TreeMap;

/**
 * The immutable offsets of a position. They carry its tombstone horizons, because a released record
 * may gain no component.
 */
final class Offsets extends AbstractMap<Integer, Long>
    implements SortedMap<Integer, Long>, Serializable {
  private static final long serialVersionUID = 1;

  private final TreeMap<Integer, Long> offsets;
  private final TreeMap<Integer, Long> horizons;

  Offsets(Map<Integer, Long> offsets, Map<Integer, Long> horizons) {
    this.offsets = new TreeMap<>(offsets);
    this.horizons = new TreeMap<>(horizons);
  }

  /** 0 unless it exceeds the offset. */
  long horizon(int partition) {
    long horizon = horizons.getOrDefault(partition, 0L);
    return horizon > offsets.getOrDefault(partition, horizon) ? horizon : 0;
  }

  @Override
  public Long get(Object partition) {
    return offsets.get(partition);
  }

  @Override
  public Set<Map.Entry<Integer, Long>> entrySet() {
    return Collections.unmodifiableMap(offsets).entrySet();
  }

  @Override
  public Comparator<? super Integer> comparator() {
    return offsets.comparator();
  }

  @Override
  public SortedMap<Integer, Long> subMap(Integer from, Integer to) {
    return new Offsets(offsets.subMap(from, to), horizons);
  }

  @Override
  public SortedMap<Integer, Long> headMap(Integer to) {
    return new Offsets(offsets.headMap(to), horizons);
  }

  @Override
  public SortedMap<Integer, Long> tailMap(Integer from) {
    return new Offsets(offsets.tailMap(from), horizons);
  }

  @Override
  public Integer firstKey() {
    return offsets.firstKey();
  }

  @Override
  public Integer lastKey() {
    return offsets.lastKey();
  }
}
