package io.kelda.client;

import com.github.luben.zstd.RecyclingBufferPool;
import com.github.luben.zstd.ZstdInputStreamNoFinalizer;
import com.github.luben.zstd.ZstdOutputStreamNoFinalizer;
import com.google.protobuf.ByteString;
import com.google.protobuf.UnsafeByteOperations;
import io.grpc.Status;
import io.kelda.v1.RecordBatch;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.util.zip.GZIPInputStream;
import java.util.zip.GZIPOutputStream;
import net.jpountz.lz4.LZ4FrameOutputStream;

/** Compression, and decompression within bounds. */
final class Codecs {
  static final int DECOMPRESSED_BYTES_MAX = 16 << 20;

  private static final int BUFFER_BYTES = 16 << 10;

  private Codecs() {}

  static ByteString compress(Compression compression, ByteString content) {
    if (compression == Compression.NONE) {
      return content;
    }
    ByteString.Output frame = ByteString.newOutput(BUFFER_BYTES);
    try (OutputStream encoder = encoder(compression, frame)) {
      content.writeTo(encoder);
    } catch (IOException e) {
      throw new KeldaException(Status.Code.INTERNAL, "cannot compress: " + e.getMessage(), e);
    } catch (LinkageError e) {
      throw missing(compression, e);
    }
    return frame.toByteString();
  }

  static ByteString decompress(RecordBatch batch) throws IOException {
    ByteString frame = batch.getRecords();
    try {
      return switch (batch.getCompression()) {
        case COMPRESSION_UNSPECIFIED, COMPRESSION_NONE -> frame;
        case COMPRESSION_LZ4 -> Lz4Frame.decode(frame.toByteArray(), DECOMPRESSED_BYTES_MAX);
        case COMPRESSION_ZSTD -> drain(Zstd.decoder(frame.newInput()));
        case COMPRESSION_GZIP -> drain(new GZIPInputStream(frame.newInput(), BUFFER_BYTES));
        case UNRECOGNIZED -> throw new IOException("its compression is not known");
      };
    } catch (LinkageError e) {
      throw missing(Compression.ZSTD, e);
    }
  }

  private static OutputStream encoder(Compression compression, OutputStream frame)
      throws IOException {
    return switch (compression) {
      case NONE -> frame;
      case LZ4 -> Lz4.encoder(frame);
      case ZSTD -> Zstd.encoder(frame);
      case GZIP -> new GZIPOutputStream(frame, BUFFER_BYTES);
    };
  }

  private static ByteString drain(InputStream decoder) throws IOException {
    try (decoder) {
      byte[] content = decoder.readNBytes(DECOMPRESSED_BYTES_MAX + 1);
      if (content.length > DECOMPRESSED_BYTES_MAX) {
        throw new IOException("its content is too large");
      }
      return UnsafeByteOperations.unsafeWrap(content);
    }
  }

  private static KeldaException missing(Compression compression, LinkageError cause) {
    String library =
        compression == Compression.LZ4 ? "at.yawk.lz4:lz4-java" : "com.github.luben:zstd-jni";
    String message = "cannot load the codec " + compression + ": add the dependency " + library;
    return new KeldaException(Status.Code.FAILED_PRECONDITION, message, cause);
  }

  /** A class of its own, so that the JVM loads the library only when it is used. */
  private static final class Lz4 {
    static OutputStream encoder(OutputStream frame) throws IOException {
      return new LZ4FrameOutputStream(frame, LZ4FrameOutputStream.BLOCKSIZE.SIZE_64KB);
    }
  }

  /** As {@link Lz4}. */
  private static final class Zstd {
    static OutputStream encoder(OutputStream frame) throws IOException {
      return new ZstdOutputStreamNoFinalizer(frame, RecyclingBufferPool.INSTANCE);
    }

    static InputStream decoder(InputStream frame) throws IOException {
      return new ZstdInputStreamNoFinalizer(frame, RecyclingBufferPool.INSTANCE);
    }
  }
}
