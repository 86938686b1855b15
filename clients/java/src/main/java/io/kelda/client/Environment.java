package io.kelda.client;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import java.util.Set;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/**
 * The variables that the command line reads, too. No error shows the value of a file or a token,
 * which may be a secret by mistake. It is no record, whose text would.
 */
final class Environment {
  static final Environment NONE = new Environment(Map.of());

  static final String CA_FILE = "KELDA_CA_FILE";
  static final String CERT_FILE = "KELDA_CERT_FILE";
  static final String KEY_FILE = "KELDA_KEY_FILE";
  private static final String SERVER = "KELDA_SERVER";
  private static final String TOKEN = "KELDA_TOKEN";
  private static final String TOKEN_FILE = "KELDA_TOKEN_FILE";
  private static final Set<String> HOME = Set.of("~", "$HOME", "${HOME}");

  private final Map<String, String> variables;

  Environment(Map<String, String> variables) {
    this.variables = variables;
  }

  Addresses addresses() {
    try {
      return Addresses.parse(variables.getOrDefault(SERVER, "127.0.0.1:8080"));
    } catch (IllegalArgumentException e) {
      throw new IllegalArgumentException(SERVER + ": " + e.getMessage(), e);
    }
  }

  /** Null if the variable is unset or blank. */
  Path file(String name) {
    if (text(name).isEmpty()) {
      return null;
    }
    Path file = fromHome(text(name));
    if (!Files.isReadable(file)) {
      throw new IllegalArgumentException(name + " must be the path of a readable file");
    }
    return file;
  }

  /** The token for connections that others may or may not be able to read. */
  Token token(boolean isExposed) throws IOException {
    String text = text(TOKEN);
    Path file = file(TOKEN_FILE);
    if (text.isEmpty() && file == null) {
      return Token.NONE;
    }
    if (!text.isEmpty() && file != null) {
      throw new IllegalArgumentException(
          TOKEN + " and " + TOKEN_FILE + " are both set: unset one of them");
    }
    if (isExposed) {
      throw new IllegalArgumentException(
          "a token is not sent to another machine without TLS: set "
              + CA_FILE
              + ", or use https:// addresses");
    }
    return file == null ? Token.of(text) : Token.ofFile(file);
  }

  /** The variables that are set, for the end of an error. */
  String summary() {
    return Stream.of(SERVER, CA_FILE, CERT_FILE, KEY_FILE, TOKEN, TOKEN_FILE)
        .filter(name -> !text(name).isEmpty())
        .collect(Collectors.joining(", "));
  }

  /** No shell has expanded a file of variables. A file with that very name wins. */
  private Path fromHome(String text) {
    String first = text.split("/", 2)[0];
    if (!HOME.contains(first) || Files.exists(Path.of(text))) {
      return Path.of(text);
    }
    String home = variables.getOrDefault("HOME", "");
    return Path.of(
        home.isEmpty() ? System.getProperty("user.home") : home, text.substring(first.length()));
  }

  private String text(String name) {
    return Text.trim(variables.getOrDefault(name, ""));
  }
}
