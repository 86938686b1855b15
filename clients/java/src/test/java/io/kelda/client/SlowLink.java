package io.kelda.client;

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.net.URI;

/** Relays the connections to a port of this machine, each at 200 bytes a millisecond. */
final class SlowLink implements AutoCloseable {
  private final ServerSocket server = new ServerSocket(0, 0, InetAddress.getLoopbackAddress());

  SlowLink(String target) throws IOException {
    int port = URI.create("//" + target).getPort();
    Thread.startVirtualThread(() -> {
      try {
        while (true) {
          Socket near = server.accept();
          var far = new Socket(server.getInetAddress(), port);
          Thread.startVirtualThread(() -> relay(near, far));
          Thread.startVirtualThread(() -> relay(far, near));
        }
      } catch (IOException e) {
        // It is closed.
      }
    });
  }

  String address() {
    return "127.0.0.1:" + server.getLocalPort();
  }

  @Override
  public void close() throws IOException {
    server.close();
  }

  private void relay(Socket from, Socket to) {
    var buffer = new byte[4 << 10];
    try (from;
        to) {
      for (int count; !server.isClosed() && (count = from.getInputStream().read(buffer)) > 0; ) {
        to.getOutputStream().write(buffer, 0, count);
        Thread.sleep(count / 200);
      }
    } catch (IOException | InterruptedException e) {
      // One side has ended, and so does the other.
    }
  }
}
