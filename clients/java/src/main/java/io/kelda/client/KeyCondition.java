package io.kelda.client;

import io.kelda.v1.DeleteKeyRequest;
import io.kelda.v1.PutKeyRequest;

/**
 * The condition of a write to a key. If it does not hold, the write fails with REVISION_MISMATCH,
 * and the error has the {@linkplain KeldaException#revision present revision}.
 */
public final class KeyCondition {
  static final KeyCondition NONE = new KeyCondition(PutKeyRequest.newBuilder());

  private final PutKeyRequest request;

  private KeyCondition(PutKeyRequest.Builder request) {
    this.request = request.build();
  }

  /**
   * {@return the condition that the key has a revision}
   *
   * @param revision from 0
   */
  public static KeyCondition ifRevision(long revision) {
    Check.range("a revision", revision, 0, Long.MAX_VALUE);
    return new KeyCondition(PutKeyRequest.newBuilder().setIfRevision(revision));
  }

  /** {@return the condition that the key is absent; not for a delete} */
  public static KeyCondition ifAbsent() {
    return new KeyCondition(PutKeyRequest.newBuilder().setIfAbsent(true));
  }

  /** {@return the condition that the key is present} */
  public static KeyCondition ifPresent() {
    return new KeyCondition(PutKeyRequest.newBuilder().setIfPresent(true));
  }

  PutKeyRequest.Builder put() {
    return request.toBuilder();
  }

  DeleteKeyRequest.Builder delete() {
    var delete = DeleteKeyRequest.newBuilder();
    return switch (request.getConditionCase()) {
      case IF_REVISION -> delete.setIfRevision(request.getIfRevision());
      case IF_PRESENT -> delete.setIfPresent(true);
      case IF_ABSENT -> throw KeldaException.invalid("a delete takes ifRevision or ifPresent");
      case CONDITION_NOT_SET -> delete;
    };
  }
}
