package io.kelda.client;

import com.google.protobuf.ByteString;
import com.google.protobuf.UnsafeByteOperations;
import java.io.IOException;
import java.nio.BufferUnderflowException;
import java.nio.ByteBuffer;
import java.nio.ByteOrder;
import java.util.Arrays;

/**
 * Decodes one LZ4 frame. The library lz4-java refuses frames with linked blocks, which the broker
 * takes and liblz4 writes by default. Checksums are skipped: the CRC of the batch covers them.
 */
final class Lz4Frame {
  private static final int MAGIC = 0x184D2204;
  private static final int VERSION_AND_DICTIONARY = 0b1100_0001;
  private static final int VERSION_ONE = 0b0100_0000;
  private static final int BLOCK_CHECKSUM = 1 << 4;
  private static final int CONTENT_SIZE = 1 << 3;
  private static final int CONTENT_CHECKSUM = 1 << 2;
  private static final int MATCH_BYTES_MIN = 4;

  private final ByteBuffer input;
  private final int limit;
  private byte[] output;
  private int size;

  private Lz4Frame(byte[] frame, int limit) {
    this.input = ByteBuffer.wrap(frame).order(ByteOrder.LITTLE_ENDIAN);
    this.limit = limit;
    this.output = new byte[(int) Math.min(limit, 2L * frame.length)];
  }

  static ByteString decode(byte[] frame, int limit) throws IOException {
    try {
      return new Lz4Frame(frame, limit).frame();
    } catch (BufferUnderflowException e) {
      throw new IOException("its LZ4 frame is cut off", e);
    }
  }

  private ByteString frame() throws IOException {
    require(input.getInt() == MAGIC);
    int flags = input.get();
    require((flags & VERSION_AND_DICTIONARY) == VERSION_ONE);
    // The block size before it, and the checksum of the header after it.
    skip((flags & CONTENT_SIZE) == 0 ? 2 : 10);
    for (int header = input.getInt(); header != 0; header = input.getInt()) {
      int length = header & Integer.MAX_VALUE;
      require(length <= input.remaining());
      if (header < 0) {
        literals(length);
      } else {
        block(input.position() + length);
      }
      skip((flags & BLOCK_CHECKSUM) == 0 ? 0 : 4);
    }
    skip((flags & CONTENT_CHECKSUM) == 0 ? 0 : 4);
    require(!input.hasRemaining());
    return UnsafeByteOperations.unsafeWrap(output, 0, size);
  }

  private void block(int end) throws IOException {
    while (true) {
      int token = Byte.toUnsignedInt(input.get());
      literals(length(token >> 4));
      if (input.position() >= end) {
        require(input.position() == end);
        return;
      }
      int distance = Short.toUnsignedInt(input.getShort());
      match(distance, length(token & 15) + MATCH_BYTES_MIN);
    }
  }

  private int length(int nibble) throws IOException {
    int length = nibble;
    for (int more = nibble == 15 ? 255 : 0; more == 255; length += more) {
      more = Byte.toUnsignedInt(input.get());
      require(length <= limit);
    }
    return length;
  }

  private void literals(int length) throws IOException {
    reserve(length);
    input.get(output, size, length);
    size += length;
  }

  private void match(int distance, int length) throws IOException {
    require(distance > 0 && distance <= size);
    reserve(length);
    int from = size - distance;
    int end = size + length;
    // A match may overlap its own output; each copy doubles what the next one can take.
    while (size < end) {
      int count = Math.min(size - from, end - size);
      System.arraycopy(output, from, output, size, count);
      size += count;
    }
  }

  private void reserve(int length) throws IOException {
    if (length > limit - size) {
      throw new IOException("its content is too large");
    }
    if (size + length > output.length) {
      output = Arrays.copyOf(output, (int) Math.min(limit, 2L * (size + length)));
    }
  }

  private void skip(int length) throws IOException {
    require(length <= input.remaining());
    input.position(input.position() + length);
  }

  private static void require(boolean isInOrder) throws IOException {
    if (!isInOrder) {
      throw new IOException("it is not one whole LZ4 frame");
    }
  }
}
