package io.kelda.client;

import static io.kelda.client.Fixtures.async;
import static java.nio.charset.StandardCharsets.UTF_16BE;
import static java.nio.charset.StandardCharsets.UTF_16LE;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.kelda.v1.GetTopicResponse;
import io.kelda.v1.TopicServiceGrpc;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.function.Function;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

/** Tokens and lists of servers as people type and save them. */
@Timeout(value = 120, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class InputTest {
  private static final String SAVED = "\ufeff secret \r\n";

  @Test
  void aTokenWithAByteOrderMarkCrlfAndSpacesIsTheCleanOne(@TempDir Path folder) throws Exception {
    assertEquals("Bearer secret", authorization(address -> Client.builder(address).token(SAVED)));
    for (var charset : List.of(UTF_8, UTF_16LE, UTF_16BE)) {
      Path file = Files.writeString(folder.resolve("token"), SAVED, charset);
      assertEquals(
          "Bearer secret", authorization(address -> Client.builder(address).tokenFile(file)));
    }
  }

  @Test
  void aListOfServersWithAByteOrderMarkCrlfAndSpacesIsTheCleanOne() throws Exception {
    var clean = List.of("a:1", "b:2");
    assertEquals(clean, Text.entries("a:1, b:2,"));
    assertEquals(clean, Text.entries("\ufeffa:1\r\nb:2\r\n"));
    assertEquals(clean, Text.entries("\ufeffa:1\r", " b:2 ", ""));
    assertEquals(
        "Bearer t",
        authorization(it -> Client.builder("\ufeff" + it + "\r\n" + it + ", ").token("t")));
    assertThrows(IllegalArgumentException.class, () -> Client.builder(" ,"));
  }

  /** Makes a call with the client for a broker's address, and returns the header that arrived. */
  private static String authorization(Function<String, Client.Builder> builder) throws Exception {
    try (var broker = new ScriptedBroker<>(TopicServiceGrpc.getGetTopicMethod());
        var client = builder.apply(broker.address()).build()) {
      var topic = async(() -> client.admin().getTopic("t"));
      var call = broker.accept();
      call.send(GetTopicResponse.getDefaultInstance());
      call.finish();
      topic.join();
      return call.authorization;
    }
  }
}
