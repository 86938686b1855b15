package io.kelda.client;

/** As a {@link Handler}, but it also gets the epoch and a signal to stop. */
@FunctionalInterface
public interface ContextHandler {
  /**
   * Processes one record. To return acks or commits it.
   *
   * @param record the record
   * @param context that of this call
   * @throws Exception as {@link Handler#handle}, or to obey the signal of its {@link
   *     HandlerContext}
   */
  void handle(StoredRecord record, HandlerContext context) throws Exception;
}
