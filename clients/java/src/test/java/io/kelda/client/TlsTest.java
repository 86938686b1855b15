package io.kelda.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTimeoutPreemptively;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.grpc.Status;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.KeyStore;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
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

  @Test
  @Timeout(value = 120, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
  void anUnknownCaFailsAtOnceAlthoughTheLastIpOfTheNameFailsOtherwise(@TempDir Path directory)
      throws Exception {
    var sockets = selfSigned(directory.resolve("keys")).getServerSocketFactory();
    try (var first = sockets.createServerSocket(0, 9, InetAddress.getByName("127.0.0.1"));
        var last = new ServerSocket(first.getLocalPort(), 9, InetAddress.getByName("127.0.0.2"));
        var client = Client.builder("https://twofold:" + first.getLocalPort()).build()) {
      hangUp(first);
      hangUp(last);
      for (int call = 0; call < 2; call++) {
        var error = assertThrows(KeldaException.class, () -> client.admin().getTopic("t"));
        assertEquals(Status.Code.UNAVAILABLE, error.code());
        assertFalse(error.isRetryable());
        assertTrue(error.getMessage().contains("the certificate of twofold"), error.getMessage());
      }
    }
  }

  /** Closes each connection after its first byte, which with TLS needs the handshake. */
  private static void hangUp(ServerSocket server) {
    Runnable serve =
        () -> {
          while (!server.isClosed()) {
            try (Socket connection = server.accept()) {
              connection.getInputStream().read();
            } catch (IOException e) {
              // The client has refused the certificate, or the test is over.
            }
          }
        };
    new Thread(serve).start();
  }

  private static SSLContext selfSigned(Path file) throws Exception {
    String password = "password";
    String keytool = Path.of(System.getProperty("java.home"), "bin", "keytool").toString();
    var command =
        new ArrayList<>(List.of(keytool, "-keystore", file.toString(), "-storepass", password));
    command.addAll(
        List.of("-genkeypair -keyalg EC -dname CN=twofold -J-XX:TieredStopAtLevel=1".split(" ")));
    assertEquals(0, new ProcessBuilder(command).start().waitFor());
    var keys = KeyManagerFactory.getInstance(KeyManagerFactory.getDefaultAlgorithm());
    keys.init(KeyStore.getInstance(file.toFile(), password.toCharArray()), password.toCharArray());
    var context = SSLContext.getInstance("TLS");
    context.init(keys.getKeyManagers(), null, null);
    return context;
  }
}
