package io.kelda.client;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.concurrent.TimeUnit;
import java.util.regex.Pattern;

/**
 * A throw-away broker for tests: {@code kelda dev} on a free loopback port, with its data in
 * memory. It ends when it is closed, or with the JVM. Variables that begin with KELDA_ do not reach
 * it.
 */
public final class TestBroker implements AutoCloseable {
  private static final long START_MS = 60_000;
  private static final long POLL_MS = 10;
  private static final int OUTPUT_CHARS_MAX = 2_000;
  private static final Pattern GREETING =
      Pattern.compile("(?m)^ready\\R.* (127\\.0\\.0\\.1:\\d+)\\R");

  private final Thread hook = new Thread(this::stop, "kelda-test-broker");
  private final Path output;
  private volatile Process process;
  private String address;

  private TestBroker() throws IOException {
    output = Files.createTempFile("kelda-test-", ".log");
  }

  /**
   * Starts the binary that the variable TEST_KELDA_BINARY names, otherwise {@code kelda} on the
   * PATH.
   *
   * @return the broker, which is ready
   * @throws UncheckedIOException as {@link #start(Path)}
   */
  public static TestBroker start() {
    String named = System.getenv().getOrDefault("TEST_KELDA_BINARY", "");
    return start(Path.of(named.isEmpty() ? "kelda" : named));
  }

  /**
   * Starts a broker.
   *
   * @param binary the {@code kelda} program
   * @return the broker, which is ready
   * @throws UncheckedIOException if it cannot run, ends, or is not ready within a minute
   */
  public static TestBroker start(Path binary) {
    try {
      var broker = new TestBroker();
      try {
        broker.launch(binary);
      } catch (IOException | RuntimeException e) {
        broker.close();
        throw e;
      }
      return broker;
    } catch (IOException e) {
      throw new UncheckedIOException(
          "cannot start "
              + binary
              + "; name the kelda binary in the call or in TEST_KELDA_BINARY: "
              + e.getMessage(),
          e);
    }
  }

  /** {@return its address, for {@link Client#builder}} */
  public String address() {
    return address;
  }

  /** Ends the broker and waits for that. Close its clients first. */
  @Override
  public void close() {
    stop();
    Hooks.remove(hook);
  }

  private void launch(Path binary) throws IOException {
    var command =
        new ProcessBuilder(
            binary.toString(), "dev", "--ephemeral", "--address", "127.0.0.1", "--port", "0");
    command.environment().keySet().removeIf(name -> name.startsWith("KELDA_"));
    Hooks.add(hook);
    process = command.redirectErrorStream(true).redirectOutput(output.toFile()).start();
    long deadline = Clock.now() + START_MS;
    while (address == null) {
      boolean hasEnded = awaitEnd();
      String text = Text.decode(Files.readAllBytes(output));
      if (hasEnded || Clock.now() >= deadline) {
        String why = hasEnded ? "it ended with status " + process.exitValue() : "it is not ready";
        throw new IOException(
            why + ": " + text.substring(Math.max(0, text.length() - OUTPUT_CHARS_MAX)));
      }
      var greeting = GREETING.matcher(text);
      address = greeting.find() ? greeting.group(1) : null;
    }
  }

  private boolean awaitEnd() {
    try {
      return process.waitFor(POLL_MS, TimeUnit.MILLISECONDS);
    } catch (InterruptedException e) {
      throw KeldaException.interrupted(e);
    }
  }

  private void stop() {
    if (process != null) {
      // The binary may be a script that starts the broker.
      process.descendants().forEach(ProcessHandle::destroyForcibly);
      process.destroyForcibly().onExit().join();
    }
    try {
      Files.deleteIfExists(output);
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }
}
