package io.kelda.client;

import com.google.gson.Gson;
import com.google.gson.GsonBuilder;
import com.google.gson.JsonNull;
import com.google.gson.JsonParseException;
import com.google.gson.stream.JsonReader;
import com.google.gson.stream.JsonToken;
import com.google.protobuf.ByteString;
import com.google.protobuf.MessageLiteOrBuilder;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;

/** Values as JSON, through Gson. */
final class JsonValues {
  private static final Gson GSON =
      new GsonBuilder().disableHtmlEscaping().serializeNulls().create();

  private JsonValues() {}

  static String write(Object value) {
    String refusal = "cannot write a " + value.getClass().getName() + " as JSON";
    if (value instanceof MessageLiteOrBuilder) {
      throw new IllegalArgumentException(refusal + ": send it as protobuf");
    }
    String text;
    try {
      text = GSON.toJson(value);
    } catch (JsonParseException e) {
      throw new IllegalArgumentException(refusal + ": " + e.getMessage(), e);
    }
    // Gson drops the content of such classes without an error.
    if (text.equals("null") && !(value instanceof JsonNull)) {
      throw new IllegalArgumentException(refusal + ": use a class that is not anonymous or local");
    }
    return text;
  }

  /** Not {@code Gson.fromJson}, which takes almost any text for JSON. */
  static <T> T read(ByteString bytes, Class<T> type) throws IOException {
    var text = new InputStreamReader(bytes.newInput(), StandardCharsets.UTF_8.newDecoder());
    try (var reader = new JsonReader(text)) {
      T value = GSON.getAdapter(type).read(reader);
      if (reader.peek() != JsonToken.END_DOCUMENT) {
        throw new IOException("more follows the value");
      }
      return value;
    } catch (JsonParseException | IllegalStateException | NumberFormatException e) {
      throw new IOException(e.getMessage(), e);
    }
  }
}
