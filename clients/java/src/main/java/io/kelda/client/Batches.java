package io.kelda.client;

import com.google.protobuf.ByteString;
import com.google.protobuf.CodedInputStream;
import com.google.protobuf.ExtensionRegistryLite;
import io.grpc.Status;
import io.kelda.v1.LogRecord;
import io.kelda.v1.RecordBatch;
import io.kelda.v1.RecordSet;
import io.kelda.v1.StoredBatch;
import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.zip.CRC32C;

/** Packs and unpacks batches, for programs that call the generated stubs themselves. */
public final class Batches {
  private static final int RECORDS_MAX = 65_536;

  /** Field {@code records} of a RecordSet, with the wire type of a message. */
  private static final int RECORD_TAG = RecordSet.RECORDS_FIELD_NUMBER << 3 | 2;

  private Batches() {}

  /**
   * {@return a batch with its checksum}
   *
   * @param records at least one
   * @param compression how to compress them
   * @throws KeldaException FAILED_PRECONDITION if the codec is missing
   */
  public static RecordBatch pack(List<LogRecord> records, Compression compression) {
    ByteString content = RecordSet.newBuilder().addAllRecords(records).build().toByteString();
    return wrap(Codecs.compress(compression, content), records.size(), compression);
  }

  /**
   * {@return the records of a batch}
   *
   * @param batch a packed batch
   * @throws KeldaException DATA_LOSS if it is damaged or has more than 16 MiB of content;
   *     FAILED_PRECONDITION if the codec is missing
   */
  public static List<LogRecord> unpack(RecordBatch batch) {
    try {
      if (checksum(batch.getRecords()) != batch.getCrc32C()) {
        throw new IOException("its checksum does not match");
      }
      return parse(Codecs.decompress(batch), batch.getRecordCount());
    } catch (IOException e) {
      throw new KeldaException(
          Status.Code.DATA_LOSS, "cannot unpack a batch: " + e.getMessage(), e);
    }
  }

  /** Returns whether a batch is sparse. Throws DATA_LOSS if its holes do not fit its records. */
  static boolean checkHoles(StoredBatch stored) {
    if (stored.getHolesCount() == 0 && stored.getAppendTimeDeltasMsCount() == 0) {
      return false;
    }
    int count = stored.getBatch().getRecordCount();
    boolean fits = stored.getHolesCount() == count && stored.getAppendTimeDeltasMsCount() == count;
    long end = stored.getBaseOffset();
    for (int index = 0; fits && index < count; index++) {
      end += stored.getHoles(index) + 1;
      fits = stored.getHoles(index) >= 0 && end > 0;
    }
    if (!fits) {
      throw new KeldaException(
          Status.Code.DATA_LOSS, "the holes of a batch do not fit its records");
    }
    return true;
  }

  /** Packs an encoded RecordSet, compressed if that makes it smaller. */
  static RecordBatch packEncoded(ByteString content, int count, Compression compression) {
    ByteString frame = Codecs.compress(compression, content);
    boolean isSmaller = frame.size() < content.size();
    return isSmaller ? wrap(frame, count, compression) : wrap(content, count, Compression.NONE);
  }

  private static RecordBatch wrap(ByteString frame, int count, Compression compression) {
    return RecordBatch.newBuilder()
        .setCompression(compression.wire)
        .setRecordCount(count)
        .setCrc32C(checksum(frame))
        .setRecords(frame)
        .build();
  }

  /** Record by record, so that millions of empty ones cannot fill the heap. */
  private static List<LogRecord> parse(ByteString content, int count) throws IOException {
    if (count < 1 || count > RECORDS_MAX || content.size() > Codecs.DECOMPRESSED_BYTES_MAX) {
      throw new IOException("its record count or its size is out of range");
    }
    var records = new ArrayList<LogRecord>(count);
    CodedInputStream input = content.newCodedInput();
    input.enableAliasing(true);
    for (int tag = input.readTag(); tag != 0 && records.size() <= count; tag = input.readTag()) {
      if (tag == RECORD_TAG) {
        records.add(
            input.readMessage(LogRecord.parser(), ExtensionRegistryLite.getEmptyRegistry()));
      } else if (!input.skipField(tag)) {
        throw new IOException("its records are malformed");
      }
    }
    if (records.size() != count) {
      throw new IOException("its record count does not match");
    }
    return records;
  }

  private static int checksum(ByteString bytes) {
    var crc = new CRC32C();
    bytes.asReadOnlyByteBufferList().forEach(crc::update);
    return (int) crc.getValue();
  }
}
