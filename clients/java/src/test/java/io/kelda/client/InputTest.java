package io.kelda.client;

import static io.kelda.client.Fixtures.async;
import static java.nio.charset.StandardCharsets.UTF_16BE;
import static java.nio.charset.StandardCharsets.UTF_16LE;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.kelda.v1.GetTopicResponse;
import io.kelda.v1.TopicServiceGrpc;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.List;
import java.util.function.Function;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

/** Tokens, lists of servers, variables and modes as people type and save them. */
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

  @Test
  void addressesMayHaveASchemeThatAgreesWithTls() {
    var plain = Addresses.parse("a:1, http://[::1]:2/");
    assertEquals(List.of("a:1", "[::1]:2"), plain.servers());
    assertFalse(plain.usesTls(false));
    assertTrue(Addresses.parse("a:1,HTTPS://b:2/").usesTls(false));
    assertThrows(IllegalArgumentException.class, Client.builder("http://a:1").tls()::build);
    for (String wrong : List.of("http://a:1,https://b:2", "grpc://a:1", "https://a", "a:1/path")) {
      assertThrows(IllegalArgumentException.class, () -> Client.builder(wrong).build());
    }
  }

  @Test
  void theEnvironmentGivesWhatTheBuilderLeavesOut(@TempDir Path folder) throws Exception {
    Path file = Files.writeString(folder.resolve("token"), SAVED);
    for (String token : List.of("TOKEN=" + SAVED, "TOKEN_FILE=" + file)) {
      assertEquals("Bearer secret", authorization(it -> from("SERVER=" + it, token, "CA_FILE= ")));
    }
    assertEquals(
        "Bearer own",
        authorization(it -> from("SERVER=" + it, "TOKEN=a", "TOKEN_FILE=b").token("own")));
  }

  @Test
  void aWrongEnvironmentNamesItsVariableAndShowsNoToken(@TempDir Path folder) throws Exception {
    Path file = Files.writeString(folder.resolve("text"), "text");
    for (String wrong :
        List.of(
            "SERVER= ",
            "SERVER=a",
            "CA_FILE=missing",
            "CA_FILE=" + file,
            "KEY_FILE=" + file,
            "TOKEN=secret;TOKEN_FILE=" + file,
            "TOKEN=secret\nsecret",
            "TOKEN_FILE=secret",
            "TOKEN=secret;SERVER=localhost:1,a:1")) {
      String message =
          assertThrows(IllegalArgumentException.class, () -> from(wrong.split(";")).build())
              .getMessage();
      assertTrue(message.contains(wrong.split("=")[0]) && !message.contains("secret"), message);
    }
  }

  @Test
  void aModeHasTheSpellingsOfAllLibraries() {
    for (String text : List.of("queue_by_key", "queue-by-key", "GROUP_MODE_QUEUE_BY_KEY")) {
      assertEquals(Member.Mode.QUEUE_BY_KEY, Member.Mode.parse(text));
    }
    assertEquals(Member.Mode.LOG, Member.Mode.parse("Log"));
    assertThrows(IllegalArgumentException.class, () -> Member.Mode.parse("stack"));
  }

  /** Each variable is NAME=value, without KELDA_. */
  private static Client.Builder from(String... variables) {
    var all = new HashMap<String, String>();
    for (String variable : variables) {
      all.put("KELDA_" + variable.split("=", 2)[0], variable.split("=", 2)[1]);
    }
    return Client.builderFrom(new Environment(all));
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
