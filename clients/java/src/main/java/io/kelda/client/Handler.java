package io.kelda.client;

/** Processes the records of a {@link Member}. Several threads call it if the concurrency allows. */
@FunctionalInterface
public interface Handler {
  /**
   * Processes one record. To return acks or commits it.
   *
   * @param record the record
   * @throws Exception in a queue, the record comes again after a delay, or becomes a dead letter
   *     after its last attempt or a {@link RejectException}; a {@link NackException} sets the
   *     delay. Any other failure while the member stops costs no attempt. In LOG mode, the member
   *     ends with the exception, and the next owner of the partition gets the record again.
   */
  void handle(StoredRecord record) throws Exception;
}
