package io.kelda.client;

/** A {@link Handler} throws it if no attempt can succeed: the record becomes a dead letter now. */
public final class RejectException extends RuntimeException {
  private static final long serialVersionUID = 1;

  /**
   * Makes the exception.
   *
   * @param message why; the dead letter keeps its start
   */
  public RejectException(String message) {
    super(message);
  }

  /**
   * Makes the exception with a cause.
   *
   * @param message why; the dead letter keeps its start
   * @param cause the error behind it
   */
  public RejectException(String message, Throwable cause) {
    super(message, cause);
  }
}
