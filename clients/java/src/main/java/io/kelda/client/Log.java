package io.kelda.client;

import java.util.HashMap;
import java.util.Map;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.slf4j.helpers.MessageFormatter;
import org.slf4j.helpers.NOPLoggerFactory;

/**
 * Logs through SLF4J. Without a provider, which would drop them, warnings and errors go to standard
 * error. Each instance limits the rate of each kind of warning.
 */
final class Log {
  private static final int WARNINGS_PER_PERIOD = 10;
  private static final long PERIOD_MS = 10_000;

  /** A program with slf4j-nop has asked for silence. */
  private static final boolean LACKS_PROVIDER =
      LoggerFactory.getILoggerFactory() instanceof NOPLoggerFactory
          && Log.class.getResource("/org/slf4j/nop/NOPServiceProvider.class") == null;

  private final Logger logger;

  /** Warnings of this period by format. Formats are constants, which bounds it. */
  private final Map<String, Long> counts = new HashMap<>();

  private long periodEnd;

  Log(Class<?> source) {
    logger = LoggerFactory.getLogger(source);
  }

  void debug(String format, Object... arguments) {
    logger.debug(format, arguments);
  }

  void info(String format, Object... arguments) {
    logger.info(format, arguments);
  }

  void warn(String format, Object... arguments) {
    long count = count(format, Clock.now());
    if (count > WARNINGS_PER_PERIOD) {
      debug(format, arguments);
      return;
    }
    String note = count < WARNINGS_PER_PERIOD ? "" : " (more of these are hidden for up to 10 s)";
    warnAlways(format + note, arguments);
  }

  /** For a warning that comes only once, so that the limit must not hide it. */
  void warnAlways(String format, Object... arguments) {
    logger.warn(format, arguments);
    fallBack(format, arguments);
  }

  void error(String format, Object... arguments) {
    logger.error(format, arguments);
    fallBack(format, arguments);
  }

  synchronized long count(String format, long now) {
    if (now >= periodEnd) {
      counts.clear();
      periodEnd = now + PERIOD_MS;
    }
    return counts.merge(format, 1L, Long::sum);
  }

  /** Not java.util.logging, which drops what shutdown hooks log. */
  private static void fallBack(String format, Object[] arguments) {
    if (LACKS_PROVIDER) {
      var entry = MessageFormatter.arrayFormat(format, arguments);
      System.err.println("kelda: " + entry.getMessage());
      if (entry.getThrowable() != null) {
        entry.getThrowable().printStackTrace();
      }
    }
  }
}
