package io.kelda.client;

import io.kelda.client.Backlog.Place;
import io.kelda.v1.AssignedPartition;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/**
 * LOG mode: the order of the calls of the listeners for assign and revoke. One runs at a time, and
 * each assign of a partition gets one revoke, after the last handler.
 */
final class Handovers {
  /** One call of a listener. */
  record Change(boolean isAssign, List<Assignment> partitions) {}

  private final Backlog backlog;
  private final Map<Place, Assignment> owned = new LinkedHashMap<>();

  /** As the listeners know it. */
  private final Map<Place, Assignment> announced = new LinkedHashMap<>();

  /** The two may differ. It spares each record a comparison of all partitions. */
  private boolean mayDiffer;

  private boolean isRunning;

  Handovers(Backlog backlog) {
    this.backlog = backlog;
  }

  /** All partitions that the member works on now. */
  void own(Stream<AssignedPartition> partitions) {
    owned.clear();
    partitions
        .map(it -> new Assignment(it.getTopic(), it.getPartition(), it.getEpoch()))
        .forEach(it -> owned.put(place(it), it));
    mayDiffer = true;
  }

  /** The call that is due; null if there is none. */
  Change start() {
    if (isRunning || !mayDiffer) {
      return null;
    }
    mayDiffer = !owned.equals(announced);
    Set<Place> busy = backlog.runs().stream().map(Run::place).collect(Collectors.toSet());
    List<Assignment> gone =
        announced.values().stream()
            .filter(it -> !it.equals(owned.get(place(it))) && !busy.contains(place(it)))
            .toList();
    List<Assignment> due =
        gone.isEmpty() ? owned.values().stream().filter(it -> !holds(place(it))).toList() : gone;
    isRunning = !due.isEmpty();
    return isRunning ? new Change(gone.isEmpty(), due) : null;
  }

  void finish(Change change) {
    isRunning = false;
    change
        .partitions()
        .forEach(it -> announced.compute(place(it), (place, old) -> change.isAssign() ? it : null));
  }

  boolean isRunning() {
    return isRunning;
  }

  /** Whether the listeners take the partition for this member's. */
  boolean holds(Place place) {
    return announced.containsKey(place);
  }

  private static Place place(Assignment assignment) {
    return new Place(assignment.topic(), assignment.partition());
  }
}
