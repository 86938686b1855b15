package io.kelda.client;

import java.io.ByteArrayOutputStream;
import java.io.PrintStream;

/** Captures standard error until it is closed. */
final class Stderr implements AutoCloseable {
  private final PrintStream original = System.err;
  private final ByteArrayOutputStream bytes = new ByteArrayOutputStream();

  Stderr() {
    System.setErr(new PrintStream(bytes, true));
  }

  long count(String text) {
    return bytes.toString().lines().filter(line -> line.contains(text)).count();
  }

  void await(String text) throws InterruptedException {
    while (count(text) == 0) {
      Thread.sleep(1);
    }
  }

  @Override
  public void close() {
    System.setErr(original);
  }
}
