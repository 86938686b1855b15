import com.google.gson.JsonObject;
import io.kelda.client.Client;
import io.kelda.client.Member;
import io.kelda.client.Producer;
import io.kelda.client.ProducerRecord;
import io.kelda.client.StoredRecord;
import io.kelda.v1.Header;
import java.util.List;

/** The driver's operations for typed values, wrong calls and defaults. */
final class Features {
  private record Value(String text) {}

  private Features() {}

  static ProducerRecord encode(String format, String text) {
    return switch (format) {
      case "json" -> ProducerRecord.ofJson(null, new Value(text));
      case "protobuf" -> ProducerRecord.ofProtobuf(null, Header.newBuilder().setKey(text).build());
      default -> ProducerRecord.of(null, text);
    };
  }

  static String decode(String format, StoredRecord record) {
    return switch (format) {
      case "json" -> record.valueJson(Value.class).text();
      case "protobuf" -> record.valueProtobuf(Header.parser()).getKey();
      default -> record.valueText();
    };
  }

  static List<JsonObject> wrongCalls(Client client, Producer producer, String topic) {
    return List.of(
        attempt("no record", () -> producer.send(null)),
        attempt(
            "an anonymous class as JSON",
            () -> producer.send(ProducerRecord.ofJson(null, new Object() {}))),
        attempt("a negative buffer", () -> client.producer(topic).bufferBytes(-1)),
        attempt("two topics in one name", () -> client.member(topic, "a,b")),
        attempt("no attempts", () -> client.member(topic, topic).attemptsMax(0)));
  }

  /** Reads new builders. A client connects only when it is used. */
  static JsonObject defaults() throws ReflectiveOperationException {
    var builder = Client.builder("127.0.0.1:0");
    try (var client = builder.build()) {
      var producer = client.producer("t");
      var member = client.member("g");
      var extension = Member.Builder.class.getDeclaredMethod("extensionMillis");
      extension.setAccessible(true);
      long linger = field(producer, "linger");
      return Json.object(
          "timeout_ms", field(builder, "timeout"),
          "linger_ms", linger < 0 ? null : linger,
          "batch_bytes", field(producer, "batchBytes"),
          "buffer_bytes", field(producer, "bufferBytes"),
          "delivery_timeout_ms", field(producer, "deliveryTimeout"),
          "concurrency", field(member, "concurrency"),
          "extension_limit_ms", extension.invoke(member));
    }
  }

  private static long field(Object builder, String name) throws ReflectiveOperationException {
    var field = builder.getClass().getDeclaredField(name);
    field.setAccessible(true);
    return field.getLong(builder);
  }

  private static JsonObject attempt(String call, Runnable action) {
    try {
      action.run();
      return Json.object("call", call);
    } catch (RuntimeException e) {
      return Json.object("call", call, "error", Json.of(e));
    }
  }
}
