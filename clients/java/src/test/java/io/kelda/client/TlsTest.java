package io.kelda.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTimeoutPreemptively;

import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class TlsTest {
  @Test
  void aPipeIsNotReadAgain(@TempDir Path directory) throws Exception {
    Path file = Files.writeString(directory.resolve("ca.crt"), "first");
    var tls = new Tls(false, file, null, null);
    Files.delete(file);
    assertEquals(0, new ProcessBuilder("mkfifo", file.toString()).start().waitFor());
    assertTimeoutPreemptively(
        Duration.ofSeconds(30), () -> assertFalse(tls.hasReplaced(tls.current())));
  }
}
