package io.kelda.client;

import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.List;
import java.util.regex.Pattern;

/** Text as people type and save it: with a byte order mark, CRLF or spaces. */
final class Text {
  private static final Pattern AROUND =
      Pattern.compile("\\A[\\p{javaWhitespace}\\h\\uFEFF]+|[\\p{javaWhitespace}\\h\\uFEFF]+\\z");

  private Text() {}

  /** The text of a file: UTF-16 if its byte order mark says so, otherwise UTF-8. */
  static String decode(byte[] bytes) {
    int mark = bytes.length < 2 ? 0 : (bytes[0] & 0xff) << 8 | bytes[1] & 0xff;
    boolean isUtf16 = mark == 0xfffe || mark == 0xfeff;
    return new String(bytes, isUtf16 ? StandardCharsets.UTF_16 : StandardCharsets.UTF_8);
  }

  /** Without the white space and the byte order mark around it. */
  static String trim(String text) {
    return AROUND.matcher(text).replaceAll("");
  }

  /** The entries of lists that have commas or line breaks between them. */
  static List<String> entries(String... lists) {
    return Arrays.stream(String.join(",", lists).split("[,\n]"))
        .map(Text::trim)
        .filter(entry -> !entry.isEmpty())
        .toList();
  }
}
