package io.kelda.client;

import io.kelda.v1.LogRecord;
import io.kelda.v1.TransactAppend;
import io.kelda.v1.TransactRequest;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.OptionalInt;

/** Encodes the records of a transaction, and joins them into appends. */
final class Outputs {
  /** An append stays well below the default limit of a batch, unless it has only one record. */
  private static final int APPEND_BYTES = 512 << 10;

  /** Counts for each output, so that the limits of bytes also bound the number of empty records. */
  private static final int OVERHEAD_BYTES = 32;

  record Destination(String topic, OptionalInt partition) {}

  /** {@code plain} is the record without the trace that it was given. */
  record Encoded(Destination destination, LogRecord record, LogRecord plain) {
    long size() {
      return (long) record.getSerializedSize() + OVERHEAD_BYTES;
    }
  }

  private static final class Open {
    final TransactAppend.Builder append;
    final List<Integer> indexes = new ArrayList<>();
    long bytes;

    Open(TransactAppend.Builder append, Destination destination) {
      this.append = append.setTopic(destination.topic());
      destination.partition().ifPresent(append::setPartition);
    }
  }

  private Outputs() {}

  static List<Encoded> encode(List<Output> outputs, Tracing tracing) {
    return outputs.stream().map(it -> encode(it.topic(), it.record(), tracing)).toList();
  }

  static Encoded encode(String topic, ProducerRecord record, Tracing tracing) {
    LogRecord plain = record.message();
    LogRecord traced = tracing.propagate(plain);
    return new Encoded(
        new Destination(topic, record.partition()),
        traced.getHeadersCount() > Append.HEADERS_MAX ? plain : traced,
        plain);
  }

  static List<Encoded> untraced(List<Encoded> outputs) {
    return outputs.stream()
        .map(it -> new Encoded(it.destination(), it.plain(), it.plain()))
        .toList();
  }

  /** Returns the indexes of the outputs of each append. */
  static List<List<Integer>> addTo(TransactRequest.Builder request, List<Encoded> outputs) {
    var last = new HashMap<Destination, Open>();
    var indexes = new ArrayList<List<Integer>>();
    for (int index = 0; index < outputs.size(); index++) {
      Encoded output = outputs.get(index);
      Open open = last.get(output.destination());
      if (open == null || open.bytes + output.size() > APPEND_BYTES) {
        open = new Open(request.addAppendsBuilder(), output.destination());
        last.put(output.destination(), open);
        indexes.add(open.indexes);
      }
      open.append.addRecords(output.record());
      open.indexes.add(index);
      open.bytes += output.size();
    }
    return indexes;
  }
}
