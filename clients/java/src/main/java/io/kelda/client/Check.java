package io.kelda.client;

import java.time.Duration;

/** Refuses an argument at the call, which the broker would refuse later and on another thread. */
final class Check {
  private Check() {}

  static void range(String name, long value, long least, long most) {
    if (value < least || value > most) {
      throw new IllegalArgumentException(
          name + " must be from " + least + " to " + most + ", not " + value);
    }
  }

  static int millis(String name, Duration value, int least, int most) {
    range(name + " in ms", Clock.millis(value), least, most);
    return Clock.intMillis(value);
  }

  /** As {@link #millis}, but 0 asks for the default. */
  static int timeout(String name, Duration value, int least, int most) {
    return value.isZero() ? 0 : millis(name, value, least, most);
  }

  static String name(String what, String text, int least, int most) {
    String pattern = "[a-zA-Z0-9._-]{" + least + "," + most + "}";
    if (!text.matches(pattern)) {
      throw new IllegalArgumentException(
          what + " must match " + pattern + ", unlike '" + text + "'");
    }
    return text;
  }
}
