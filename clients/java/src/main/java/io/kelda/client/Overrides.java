package io.kelda.client;

import io.kelda.v1.SettingOverride;
import java.util.HashSet;
import java.util.List;
import java.util.Set;

/** Warns once of each declared value that differs from a member's own. */
final class Overrides {
  private static final int REMEMBERED_MAX = 256;

  private final Log log;
  private final String group;
  private final Set<SettingOverride> told = new HashSet<>();

  Overrides(Log log, String group) {
    this.log = log;
    this.group = group;
  }

  void tell(List<SettingOverride> overrides) {
    for (SettingOverride override : overrides) {
      if (told.contains(override)) {
        continue;
      }
      if (told.size() >= REMEMBERED_MAX) {
        told.clear();
      }
      told.add(override);
      log.warnAlways(
          "consumer group {} has declared {} = {}, which holds; this member asked for {}",
          group,
          override.getSetting(),
          shown(override.getDeclared()),
          shown(override.getRequested()));
    }
  }

  private static String shown(String value) {
    // A filter may have line breaks.
    return value.isEmpty() ? "(none)" : value.replace('\r', ' ').replace('\n', ' ');
  }
}
