package io.kelda.client;

import java.net.InetAddress;
import java.net.UnknownHostException;
import java.util.ArrayList;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * The addresses of a client.
 *
 * @param servers each as host:port
 * @param hasHttps one of them asks for TLS
 * @param plain one that asks for no TLS, or null
 */
record Addresses(List<String> servers, boolean hasHttps, String plain) {
  private static final int PORT_MAX = 65_535;
  private static final Pattern FORM =
      Pattern.compile("(?:(?i)(https?)://)?((?:[\\w.-]+|\\[[\\p{XDigit}:.]+]):(\\d{1,5}))/*");

  /** Only these hosts need no look-up. */
  private static final Pattern LOCAL = Pattern.compile("127(\\.\\d{1,3}){3}|\\[.*");

  static Addresses parse(String... lists) {
    var servers = new ArrayList<String>();
    boolean hasHttps = false;
    String plain = null;
    for (String entry : Text.entries(lists)) {
      Matcher parts = FORM.matcher(entry);
      if (!parts.matches() || Integer.parseInt(parts.group(3)) > PORT_MAX) {
        throw new IllegalArgumentException(
            "write an address as host:port or https://host:port, not as '" + entry + "'");
      }
      servers.add(parts.group(2));
      hasHttps |= "https".equalsIgnoreCase(parts.group(1));
      plain = "http".equalsIgnoreCase(parts.group(1)) ? entry : plain;
    }
    if (servers.isEmpty()) {
      throw new IllegalArgumentException("give at least one address, as host:port");
    }
    return new Addresses(servers, hasHttps, plain);
  }

  /** Whether to use TLS. An address never turns it off. */
  boolean usesTls(boolean isAsked) {
    if ((isAsked || hasHttps) && plain != null) {
      throw new IllegalArgumentException(
          "the address '" + plain + "' asks for no TLS, but TLS is on: write it with https://");
    }
    return isAsked || hasHttps;
  }

  boolean areLoopback() {
    return servers.stream().allMatch(it -> isLoopback(it.substring(0, it.lastIndexOf(':'))));
  }

  private static boolean isLoopback(String host) {
    try {
      return host.equalsIgnoreCase("localhost")
          || (LOCAL.matcher(host).matches() && InetAddress.getByName(host).isLoopbackAddress());
    } catch (UnknownHostException e) {
      return false;
    }
  }
}
