package io.kelda.client;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.regex.Pattern;

/** The bearer token of calls: none, a text, or the content of a file that may change. */
final class Token {
  static final Token NONE = new Token(null, "");

  private static final Log LOG = new Log(Token.class);
  private static final long FRESH_MS = 1_000;
  private static final Pattern PRINTABLE = Pattern.compile("[ -~]+");

  private final Path file;
  private String text;
  private long readAt = Clock.now();

  private Token(Path file, String text) {
    this.file = file;
    this.text = text;
  }

  static Token of(String typed) {
    String text = Text.trim(typed);
    if (!PRINTABLE.matcher(text).matches()) {
      throw new IllegalArgumentException("a token must be one line of printable ASCII");
    }
    return new Token(null, text);
  }

  static Token ofFile(Path file) throws IOException {
    return new Token(file, read(file));
  }

  boolean isRenewable() {
    return file != null;
  }

  /** Empty if there is none. */
  synchronized String current() {
    if (Clock.now() - readAt >= FRESH_MS) {
      refresh();
    }
    return text;
  }

  /** Whether there is another token now than the one that was refused. */
  synchronized boolean hasReplaced(String refused) {
    refresh();
    return !text.equals(refused);
  }

  private void refresh() {
    if (file == null) {
      return;
    }
    readAt = Clock.now();
    try {
      text = read(file);
    } catch (IOException e) {
      // Its writer may be replacing it just now.
      LOG.warn("the last token stays in use: {}", e.toString());
    }
  }

  private static String read(Path file) throws IOException {
    String text = Text.trim(Text.decode(Files.readAllBytes(file)));
    if (!PRINTABLE.matcher(text).matches()) {
      throw new IOException(file + " must have one line of printable ASCII");
    }
    return text;
  }
}
