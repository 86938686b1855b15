package io.kelda.client;

/** How a producer compresses batches. A batch that would grow by it is sent as it is. */
public enum Compression {
  /** Not at all. */
  NONE(io.kelda.v1.Compression.COMPRESSION_NONE),
  /** LZ4. A producer needs {@code at.yawk.lz4:lz4-java}. */
  LZ4(io.kelda.v1.Compression.COMPRESSION_LZ4),
  /** Zstandard. Producers and readers need {@code com.github.luben:zstd-jni}. */
  ZSTD(io.kelda.v1.Compression.COMPRESSION_ZSTD),
  /** The gzip of the JDK. */
  GZIP(io.kelda.v1.Compression.COMPRESSION_GZIP);

  final io.kelda.v1.Compression wire;

  Compression(io.kelda.v1.Compression wire) {
    this.wire = wire;
  }
}
