package io.kelda.client;

import java.util.List;

/** As a {@link ContextHandler}, for several records at a time. */
@FunctionalInterface
public interface BatchHandler {
  /**
   * Processes records. To return acks or commits them all.
   *
   * @param records at least one; in LOG mode, of one partition and in order
   * @param context that of this call
   * @throws Exception as {@link ContextHandler#handle}, for all records. A queue then delivers each
   *     alone, to find the bad one; but a {@link RejectException} makes dead letters of all
   */
  void handle(List<StoredRecord> records, HandlerContext context) throws Exception;
}
