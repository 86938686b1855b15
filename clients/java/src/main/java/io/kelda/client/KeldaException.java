package io.kelda.client;

import com.google.protobuf.Any;
import com.google.protobuf.InvalidProtocolBufferException;
import com.google.rpc.ErrorInfo;
import com.google.rpc.RetryInfo;
import io.grpc.Metadata;
import io.grpc.Status;
import io.grpc.protobuf.StatusProto;
import io.kelda.v1.ErrorReason;
import io.kelda.v1.Errors;
import io.kelda.v1.RecordViolation;
import java.time.Duration;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.OptionalLong;
import java.util.Set;

/**
 * An error of a broker, of the network, or of the client itself.
 *
 * <p>Match on {@link #reason()} or {@link #code()}, never on the message. Errors of the client have
 * no reason. Their codes are DEADLINE_EXCEEDED for a timeout, UNAVAILABLE without a connection,
 * CANCELLED after a close or an interrupt, DATA_LOSS for a damaged batch, INVALID_ARGUMENT for a
 * record, a value or a position that it refuses, FAILED_PRECONDITION for a missing codec,
 * RESOURCE_EXHAUSTED for a request that is too large for a proxy, UNIMPLEMENTED if an older broker
 * has ignored a schema or a filter, and UNKNOWN if a close raises the exception of a handler or a
 * listener, which is then the cause.
 */
public final class KeldaException extends RuntimeException {
  private static final long serialVersionUID = 1;
  private static final String REASON_PREFIX = "ERROR_REASON_";
  private static final Set<Status.Code> RETRYABLE_CODES =
      Set.of(
          Status.Code.UNAVAILABLE, Status.Code.DEADLINE_EXCEEDED, Status.Code.RESOURCE_EXHAUSTED);

  /** The gRPC code. */
  private final Status.Code code;

  /** Empty if no broker has given one. */
  private final ErrorInfo info;

  /** Null if no broker has asked for one. */
  private final Duration retryDelay;

  /** Set if the client knows that a repeat is in vain, whatever the code. */
  private final boolean isFinal;

  private KeldaException(
      Status.Code code, String message, ErrorInfo info, Duration retryDelay, Throwable cause) {
    super(message, cause);
    this.code = code;
    this.info = info;
    this.retryDelay = retryDelay;
    this.isFinal = false;
  }

  private KeldaException(KeldaException like, String message, Throwable cause, boolean isFinal) {
    super(message, cause);
    this.code = like.code;
    this.info = like.info;
    this.retryDelay = like.retryDelay;
    this.isFinal = isFinal;
  }

  KeldaException(Status.Code code, String message, Throwable cause) {
    this(code, message, ErrorInfo.getDefaultInstance(), null, cause);
  }

  KeldaException(Status.Code code, String message) {
    this(code, message, null);
  }

  /**
   * Decodes a status, such as the error in a {@code GroupOutcome}.
   *
   * @param status a status of a broker
   * @return its error; details that are malformed or unknown are left out
   */
  public static KeldaException of(com.google.rpc.Status status) {
    ErrorInfo info = ErrorInfo.getDefaultInstance();
    Duration delay = null;
    for (Any detail : status.getDetailsList()) {
      try {
        if (detail.is(ErrorInfo.class)) {
          info = detail.unpack(ErrorInfo.class);
        } else if (detail.is(RetryInfo.class)) {
          var asked = detail.unpack(RetryInfo.class).getRetryDelay();
          delay =
              Duration.ofSeconds(Math.max(0, asked.getSeconds()), Math.max(0, asked.getNanos()));
        }
      } catch (InvalidProtocolBufferException | ArithmeticException e) {
        // The code and the other details still hold.
      }
    }
    Status.Code code = Status.fromCodeValue(status.getCode()).getCode();
    return new KeldaException(code, status.getMessage(), info, delay, null);
  }

  /** The error of a call that has ended. */
  static KeldaException of(Status status, Metadata trailers) {
    try {
      com.google.rpc.Status rich = StatusProto.fromStatusAndTrailers(status, trailers);
      if (rich.getDetailsCount() > 0) {
        return of(rich);
      }
    } catch (IllegalArgumentException e) {
      // A proxy has changed the code or damaged the details. The code counts.
    }
    // A broker gives details. Without them, these codes stand for a stream that broke on the way.
    Status.Code code =
        switch (status.getCode()) {
          case OK, CANCELLED, INTERNAL, UNKNOWN -> Status.Code.UNAVAILABLE;
          default -> status.getCode();
        };
    String message = Objects.requireNonNullElse(status.getDescription(), "the stream has ended");
    Throwable cause = status.getCause();
    return Proxies.explain(
        new KeldaException(
            code, cause == null ? message : message + ": " + cause.getMessage(), cause));
  }

  /** Tells an error again on another thread, with its code and its details. */
  static KeldaException wrap(String summary, Throwable cause) {
    return cause instanceof KeldaException it
        ? new KeldaException(it, summary + ": " + it.getMessage(), it, it.isFinal)
        : new KeldaException(Status.Code.UNKNOWN, summary + ": " + cause, cause);
  }

  /** For a batch with an attempt that this error does not answer. */
  KeldaException inDoubt() {
    boolean isDenied = code == Status.Code.PERMISSION_DENIED || code == Status.Code.UNAUTHENTICATED;
    if (isRetryable() || (info.getReason().isEmpty() && !isDenied)) {
      return this;
    }
    ErrorInfo marked = info.toBuilder().putMetadata("outcome", "unknown").build();
    String message = getMessage() + "; the record may have been written";
    return new KeldaException(code, message, marked, retryDelay, null);
  }

  static KeldaException timeout(String message) {
    return new KeldaException(Status.Code.DEADLINE_EXCEEDED, message);
  }

  static KeldaException invalid(String message) {
    return new KeldaException(Status.Code.INVALID_ARGUMENT, message);
  }

  static KeldaException invalidRecord(RecordViolation told) {
    var info =
        ErrorInfo.newBuilder()
            .setDomain("kelda")
            .setReason("INVALID_RECORD")
            .putMetadata("field", told.getField())
            .putMetadata("rule", told.getRule())
            .putMetadata("cause", told.getCause());
    String place = told.getField().isEmpty() ? "" : told.getField() + ": ";
    String fault = place + told.getCause() + " (" + told.getRule() + ")";
    String message = "the record does not fit the schema: " + fault;
    return new KeldaException(Status.Code.INVALID_ARGUMENT, message, info.build(), null, null);
  }

  static KeldaException keyRequired() {
    var info = ErrorInfo.newBuilder().setDomain("kelda").setReason("KEY_REQUIRED").build();
    String message = "the topic is compacted or has a key index: give each record a key";
    return new KeldaException(Status.Code.INVALID_ARGUMENT, message, info, null, null);
  }

  static KeldaException ignored(String feature) {
    String left = feature.equals("schema") ? "; the topic now exists without it" : "";
    String message = "the broker is too old, and has ignored the " + feature + left;
    return new KeldaException(Status.Code.UNIMPLEMENTED, message + ": upgrade all nodes");
  }

  static KeldaException cancelled(String message) {
    return new KeldaException(Status.Code.CANCELLED, message);
  }

  static KeldaException protocol(String detail) {
    return new KeldaException(Status.Code.INTERNAL, "the broker broke the protocol: " + detail);
  }

  /** Also sets the interrupt flag again. */
  static KeldaException interrupted(InterruptedException cause) {
    Thread.currentThread().interrupt();
    return new KeldaException(Status.Code.CANCELLED, "the thread was interrupted", cause);
  }

  KeldaException asFinal() {
    return new KeldaException(this, getMessage(), getCause(), true);
  }

  /** {@return the gRPC code} */
  public Status.Code code() {
    return code;
  }

  /** {@return the reason; ERROR_REASON_UNSPECIFIED if there is none, UNRECOGNIZED for a new one} */
  public ErrorReason reason() {
    if (info.getReason().isEmpty()) {
      return ErrorReason.ERROR_REASON_UNSPECIFIED;
    }
    var known = ErrorReason.getDescriptor().findValueByName(REASON_PREFIX + info.getReason());
    boolean isOurs = known != null && info.getDomain().equals("kelda");
    return isOurs ? ErrorReason.valueOf(known) : ErrorReason.UNRECOGNIZED;
  }

  /** {@return the reason as the broker wrote it, such as UNKNOWN_TOPIC, also if it is new} */
  public Optional<String> reasonText() {
    return Optional.of(info.getReason()).filter(text -> !text.isEmpty());
  }

  /** {@return facts about the error; errors.proto lists the keys of each reason} */
  public Map<String, String> metadata() {
    return info.getMetadataMap();
  }

  /** {@return with the reason INVALID_RECORD, the fault of the record, which is not written} */
  public Optional<Violation> violation() {
    if (reason() != ErrorReason.ERROR_REASON_INVALID_RECORD) {
      return Optional.empty();
    }
    return Optional.of(
        new Violation(
            info.getMetadataOrDefault("field", ""),
            info.getMetadataOrDefault("rule", ""),
            info.getMetadataOrDefault("cause", "")));
  }

  /** {@return with REVISION_MISMATCH, the present revision of the key, unless that is absent} */
  public OptionalLong revision() {
    String text = info.getMetadataOrDefault("revision", "");
    boolean isKnown =
        reason() == ErrorReason.ERROR_REASON_REVISION_MISMATCH && text.matches("[0-9]{1,19}");
    return isKnown ? OptionalLong.of(Long.parseUnsignedLong(text)) : OptionalLong.empty();
  }

  /** {@return how long the broker has asked to wait before the next attempt} */
  public Optional<Duration> retryDelay() {
    return Optional.ofNullable(retryDelay);
  }

  /** {@return whether the same call may succeed later without a change} */
  public boolean isRetryable() {
    ErrorReason reason = reason();
    if (reason == ErrorReason.UNRECOGNIZED || reason == ErrorReason.ERROR_REASON_UNSPECIFIED) {
      return !isFinal && RETRYABLE_CODES.contains(code);
    }
    return reason.getValueDescriptor().getOptions().getExtension(Errors.error).getRetryable();
  }

  @Override
  public String toString() {
    return getClass().getName() + ": " + reasonText().orElse(code.name()) + ": " + getMessage();
  }
}
