package io.kelda.client;

/** Shutdown hooks of objects that may themselves be opened and closed in a shutdown hook. */
final class Hooks {
  private Hooks() {}

  static void add(Thread hook) {
    try {
      Runtime.getRuntime().addShutdownHook(hook);
    } catch (IllegalStateException e) {
      // The shutdown has begun, so the caller has to close.
    }
  }

  static void remove(Thread hook) {
    try {
      Runtime.getRuntime().removeShutdownHook(hook);
    } catch (IllegalStateException e) {
      // The shutdown has begun, and the hook finds nothing left to do.
    }
  }
}
