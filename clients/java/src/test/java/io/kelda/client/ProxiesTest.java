package io.kelda.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.grpc.Metadata;
import io.grpc.Status;
import io.grpc.internal.GrpcUtil;
import org.junit.jupiter.api.Test;

class ProxiesTest {
  @Test
  void theErrorOfAProxyNamesItsSetting() {
    assertNames(GrpcUtil.httpStatusToGrpcStatus(413), "client_max_body_size", false);
    assertNames(GrpcUtil.httpStatusToGrpcStatus(502), "grpc_pass", true);
    assertNames(GrpcUtil.httpStatusToGrpcStatus(504), "grpc_read_timeout", true);
  }

  @Test
  void onlyAStreamThatAGracefulGoAwayLeavesOutIsUnprocessed() {
    String rest = ". HTTP/2 error code: NO_ERROR";
    assertTrue(Proxies.isUnprocessed(error("Abrupt GOAWAY closed sent stream" + rest)));
    assertFalse(Proxies.isUnprocessed(error("Connection closed after GOAWAY" + rest)));
  }

  private static KeldaException error(String text) {
    return KeldaException.of(Status.UNAVAILABLE.withDescription(text), new Metadata());
  }

  private static void assertNames(Status status, String setting, boolean isRetryable) {
    KeldaException error = KeldaException.of(status, new Metadata());
    assertTrue(error.getMessage().matches("a proxy .*" + setting + ".*"), error::getMessage);
    assertEquals(isRetryable, error.isRetryable());
  }
}
