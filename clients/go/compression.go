package kelda

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// Compression is the codec of a batch.
type Compression int32

// The codecs. Every reader takes all of them.
const (
	// CompressionNone leaves the records as they are.
	CompressionNone = Compression(keldav1.Compression_COMPRESSION_NONE)
	// CompressionLZ4 is the LZ4 frame format.
	CompressionLZ4 = Compression(keldav1.Compression_COMPRESSION_LZ4)
	// CompressionZstd is Zstandard.
	CompressionZstd = Compression(keldav1.Compression_COMPRESSION_ZSTD)
	// CompressionGzip is gzip.
	CompressionGzip = Compression(keldav1.Compression_COMPRESSION_GZIP)
)

const zstdWindowBytesMax = 128 << 20

var errTooLarge = errors.New("it has more than 16 MiB")

// Codecs have large tables, so batches share them. None of them runs a goroutine. The constructors of zstd fail only for
// options that are not valid.
var (
	lz4Writers   = sync.Pool{New: func() any { return newLZ4Writer() }}
	gzipWriters  = sync.Pool{New: func() any { return gzip.NewWriter(nil) }}
	zstdEncoders = sync.Pool{New: func() any {
		encoder, _ := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<20))
		return encoder
	}}
	zstdDecoders = sync.Pool{New: func() any {
		decoder, _ := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(zstdWindowBytesMax),
			zstd.WithDecodeAllCapLimit(true))
		return decoder
	}}
)

func newLZ4Writer() *lz4.Writer {
	writer := lz4.NewWriter(nil)
	// The batch has a checksum of its own. The options are valid.
	_ = writer.Apply(lz4.BlockSizeOption(lz4.Block256Kb), lz4.ChecksumOption(false))
	return writer
}

func (c Compression) isKnown() bool { return c >= CompressionNone && c <= CompressionGzip }

func compress(encoded []byte, compression Compression) []byte {
	switch compression {
	case CompressionLZ4:
		return compressWith(&lz4Writers, encoded)
	case CompressionGzip:
		return compressWith(&gzipWriters, encoded)
	case CompressionZstd:
		encoder := zstdEncoders.Get().(*zstd.Encoder)
		defer zstdEncoders.Put(encoder)
		return encoder.EncodeAll(encoded, nil)
	default:
		return encoded
	}
}

func compressWith(pool *sync.Pool, encoded []byte) []byte {
	writer := pool.Get().(interface {
		io.WriteCloser
		Reset(io.Writer)
	})
	defer pool.Put(writer)
	compressed := bytes.NewBuffer(make([]byte, 0, len(encoded)/2))
	writer.Reset(compressed)
	// A write to memory does not fail.
	_, _ = writer.Write(encoded)
	_ = writer.Close()
	return compressed.Bytes()
}

// decompress overwrites spare, which may be nil, if that is large enough. It returns content itself if that is not compressed.
func decompress(content []byte, compression Compression, spare []byte) ([]byte, error) {
	switch compression {
	case 0, CompressionNone:
		if len(content) > decompressedBytesMax {
			return nil, errTooLarge
		}
		return content, nil
	case CompressionLZ4:
		return readBounded(lz4.NewReader(bytes.NewReader(content)), len(content), spare)
	case CompressionGzip:
		reader, err := gzip.NewReader(bytes.NewReader(content))
		if err != nil {
			return nil, err
		}
		return readBounded(reader, len(content), spare)
	case CompressionZstd:
		return decompressZstd(content, spare)
	default:
		return nil, fmt.Errorf("compression %d is not known; update the client", compression)
	}
}

func readBounded(reader io.Reader, compressedBytes int, spare []byte) ([]byte, error) {
	encoded := bytes.NewBuffer(emptied(spare, min(4*compressedBytes, decompressedBytesMax)))
	if _, err := encoded.ReadFrom(io.LimitReader(reader, decompressedBytesMax+1)); err != nil {
		return nil, err
	}
	if encoded.Len() > decompressedBytesMax {
		return nil, errTooLarge
	}
	return encoded.Bytes(), nil
}

// decompressZstd decodes into one buffer: a streaming decoder would allocate the window, of up to 128 MiB. If the frame does
// not tell its size, the buffer grows until it fits.
func decompressZstd(content, spare []byte) ([]byte, error) {
	var header zstd.Header
	if err := header.Decode(content); err != nil {
		return nil, err
	}
	room := 8 * uint64(len(content))
	if header.HasFCS {
		room = header.FrameContentSize
	}
	decoder := zstdDecoders.Get().(*zstd.Decoder)
	defer zstdDecoders.Put(decoder)
	for ; ; room *= 4 {
		encoded, err := decoder.DecodeAll(content, emptied(spare, int(min(room, decompressedBytesMax))))
		if err == nil || header.HasFCS || room >= decompressedBytesMax {
			return encoded, err
		}
	}
}
