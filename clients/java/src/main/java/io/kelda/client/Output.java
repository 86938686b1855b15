package io.kelda.client;

import java.util.Objects;

/**
 * A record for a topic, in a transaction.
 *
 * <p>Only a {@link Transformer} can return outputs. If any other handler creates one, and does not
 * then call {@link Transaction#send} on its thread, its member ends without an ack.
 *
 * @param topic it must exist
 * @param record it may name its partition
 */
public record Output(String topic, ProducerRecord record) {
  /**
   * Refuses null.
   *
   * @param topic the topic
   * @param record the record
   */
  public Output {
    Objects.requireNonNull(topic);
    Objects.requireNonNull(record);
    Worker.setUnsentOutputs(true);
  }
}
