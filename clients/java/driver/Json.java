import com.google.gson.Gson;
import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.protobuf.ByteString;
import io.kelda.client.KeldaException;
import io.kelda.client.ProducerRecord;
import io.kelda.client.StoredRecord;
import io.kelda.v1.LogRecord;
import java.time.Duration;
import java.time.Instant;
import java.util.Base64;
import java.util.List;
import java.util.Locale;
import java.util.Optional;
import java.util.concurrent.CompletionException;

/** The JSON forms of clients/conformance/README.md. */
final class Json {
  private static final Gson GSON = new Gson();

  private Json() {}

  /** An object of names and values in turn; null values are left out. */
  static JsonObject object(Object... pairs) {
    var object = new JsonObject();
    for (int index = 0; index < pairs.length; index += 2) {
      Object value = pairs[index + 1];
      if (value != null) {
        object.add(
            (String) pairs[index], value instanceof JsonElement it ? it : GSON.toJsonTree(value));
      }
    }
    return object;
  }

  static Optional<JsonElement> field(JsonObject object, String name) {
    return Optional.ofNullable(object.get(name)).filter(value -> !value.isJsonNull());
  }

  static String text(JsonObject object, String name) {
    return field(object, name).map(JsonElement::getAsString).orElse("");
  }

  static boolean flag(JsonObject object, String name) {
    return field(object, name).map(JsonElement::getAsBoolean).orElse(false);
  }

  static Optional<Integer> integer(JsonObject object, String name) {
    return field(object, name).map(JsonElement::getAsInt);
  }

  static Optional<Long> number(JsonObject object, String name) {
    return field(object, name).map(JsonElement::getAsLong);
  }

  static Optional<Duration> millis(JsonObject object, String name) {
    return number(object, name).map(Duration::ofMillis);
  }

  static Optional<byte[]> bytes(JsonObject object, String name) {
    return field(object, name).map(value -> Base64.getDecoder().decode(value.getAsString()));
  }

  static List<JsonElement> list(JsonObject object, String name) {
    return field(object, name).map(value -> value.getAsJsonArray().asList()).orElse(List.of());
  }

  static <T extends Enum<T>> Optional<T> choice(JsonObject object, String name, Class<T> type) {
    return field(object, name)
        .map(value -> Enum.valueOf(type, value.getAsString().toUpperCase(Locale.ROOT)));
  }

  static String base64(ByteString bytes) {
    return Base64.getEncoder().encodeToString(bytes.toByteArray());
  }

  static ProducerRecord.Builder record(JsonElement element) {
    JsonObject json = element.getAsJsonObject();
    var record = ProducerRecord.builder();
    bytes(json, "key").ifPresent(record::key);
    bytes(json, "value").ifPresent(record::value);
    number(json, "timestamp_ms").map(Instant::ofEpochMilli).ifPresent(record::timestamp);
    number(json, "deliver_at_ms").map(Instant::ofEpochMilli).ifPresent(record::deliverAt);
    millis(json, "delay_ms").ifPresent(record::delay);
    for (JsonElement header : list(json, "headers")) {
      JsonObject pair = header.getAsJsonObject();
      record.header(text(pair, "key"), bytes(pair, "value").orElse(new byte[0]));
    }
    return record;
  }

  static JsonObject of(LogRecord record) {
    var headers =
        record.getHeadersList().stream()
            .map(it -> object("key", it.getKey(), "value", base64(it.getValue())))
            .toList();
    return object(
        "key", record.hasKey() ? base64(record.getKey()) : null,
        "value", record.hasValue() ? base64(record.getValue()) : null,
        "headers", headers,
        "timestamp_ms", record.hasTimestampMs() ? record.getTimestampMs() : null);
  }

  static JsonObject of(StoredRecord record) {
    JsonObject json = of(record.message());
    json.addProperty("timestamp_ms", record.timestamp().toEpochMilli());
    json.addProperty("partition", record.partition());
    json.addProperty("offset", record.offset());
    return json;
  }

  static JsonObject of(Throwable thrown) {
    Throwable cause = thrown instanceof CompletionException ? thrown.getCause() : thrown;
    if (!(cause instanceof KeldaException error)) {
      String code = cause instanceof IllegalArgumentException ? "INVALID_ARGUMENT" : "UNKNOWN";
      return object("code", code, "retryable", false, "message", cause.toString());
    }
    return object(
        "code", error.code().name(),
        "reason", error.reasonText().orElse(null),
        "metadata", error.metadata(),
        "retry_after_ms", error.retryDelay().map(Duration::toMillis).orElse(null),
        "retryable", error.isRetryable(),
        "revision", error.revision().isPresent() ? error.revision().getAsLong() : null,
        "violation", error.violation().orElse(null),
        "message", error.getMessage());
  }
}
