package io.kelda.client;

import io.grpc.Status;
import java.util.regex.Pattern;

/** Explains the errors that only a proxy causes. gRPC keeps nothing but their text. */
final class Proxies {
  private static final String RESET = "RST_STREAM closed stream";
  private static final Pattern HTTP_STATUS = Pattern.compile("HTTP status code (\\d+)");
  private static final Pattern HTTP1 =
      Pattern.compile("First received frame was not SETTINGS|ALPN|NO_APPLICATION_PROTOCOL");

  /** After a graceful GOAWAY, the streams that it leaves out were not processed. */
  private static final Pattern UNPROCESSED =
      Pattern.compile("(Abrupt )?GOAWAY closed \\w+ stream\\. HTTP/2 error code: NO_ERROR");

  private Proxies() {}

  /** Takes an error without a reason, and returns it, or one that names the proxy's setting. */
  static KeldaException explain(KeldaException error) {
    String message = error.getMessage();
    var status = HTTP_STATUS.matcher(message);
    if (isReset(error)) {
      message +=
          "; a proxy may have cut it: check its limits and timeouts, such as client_max_body_size"
              + " and grpc_read_timeout of nginx, or timeout server of HAProxy";
    } else if (status.lookingAt()) {
      if (status.group(1).equals("413")) {
        return tooLarge("a proxy has refused the request with HTTP 413");
      }
      message =
          "a proxy has answered with HTTP " + status.group(1) + ": " + advice(status.group(1));
    } else if (HTTP1.matcher(message).find()) {
      message +=
          "; if a proxy listens there, it must speak HTTP/2: set http2 and grpc_pass in nginx, or"
              + " proto h2 or alpn h2 in HAProxy";
    } else {
      return error;
    }
    return new KeldaException(error.code(), message, error.getCause());
  }

  /** It is final, since each repeat would be as large. */
  static KeldaException tooLarge(String fact) {
    String advice =
        ": raise its limit for requests, such as client_max_body_size of nginx (0 turns it off)";
    return new KeldaException(Status.Code.RESOURCE_EXHAUSTED, fact + advice).asFinal();
  }

  /** Whether a stream was cut while its connection went on. A broker gives a reason instead. */
  static boolean isReset(KeldaException error) {
    return error.getMessage().startsWith(RESET);
  }

  /** Whether a call has met the reload of a proxy, and so has not reached a node. */
  static boolean isUnprocessed(KeldaException error) {
    return UNPROCESSED.matcher(error.getMessage()).lookingAt();
  }

  private static String advice(String status) {
    return switch (status) {
      case "502", "503" ->
          "check that it reaches a node over HTTP/2, such as with grpc_pass of nginx, or proto h2"
              + " on the server line of HAProxy";
      case "408", "504" ->
          "check that it reaches a node, and its timeouts, such as grpc_read_timeout of nginx, or"
              + " timeout server of HAProxy";
      default ->
          "check its routes and access rules, and that it passes gRPC on over HTTP/2, such as with"
              + " grpc_pass of nginx";
    };
  }
}
