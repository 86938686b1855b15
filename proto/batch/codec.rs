//! Compression, and decompression within bounds.
//!
//! A batch is exactly one frame (LZ4, Zstandard) or member (gzip): what follows it is refused, because decoders in
//! other languages disagree on whether to read on, ignore it or fail.

use std::borrow::Cow;
use std::io::{self, Read, Write};

use bytes::Bytes;
use flate2::bufread::GzDecoder;
use lz4_flex::block::{compress_into, get_maximum_output_size};
use lz4_flex::frame::FrameDecoder;
use zstd::zstd_safe::{self, zstd_sys::ZSTD_ErrorCode};

use super::Error;
use super::wire::malformed;
use crate::limits;
use crate::v1::Compression;

/// Zstandard's own default.
const ZSTD_LEVEL: i32 = 3;
/// First guess of how many times larger the output is than the input: only spares copies as the output grows.
const GROWTH_GUESS: usize = 4;
/// Largest window of a Zstandard frame that is decompressed in pieces: that of the default level. The library takes it
/// from the C allocator, which keeps about as much for every thread that has done so.
const ZSTD_PIECES_WINDOW_MAX: u64 = 2 << 20;
/// The magic number, independent blocks without checksums, 64 KiB a block, and the checksum of that.
const LZ4_HEADER: [u8; 7] = [0x04, 0x22, 0x4d, 0x18, 0x60, 0x40, 0x82];
const LZ4_END_MARK: [u8; 4] = [0; 4];
/// The most content for which the library uses its smaller and faster hash table.
const LZ4_BLOCK_BYTES: usize = u16::MAX as usize - 1;
/// A flag in the size of an LZ4 block.
const LZ4_UNCOMPRESSED: u32 = 1 << 31;

const NOT_LZ4: Error = malformed("not one whole LZ4 frame");
const NOT_ZSTD: Error = malformed("not one whole Zstandard frame");
const NOT_GZIP: Error = malformed("not one whole gzip member");

/// Compresses an encoded `RecordSet`.
pub(super) fn compress(compression: Compression, bytes: &Bytes) -> Bytes {
    let room = Vec::with_capacity(bytes.len() / 2);
    let compressed: io::Result<Vec<u8>> = match compression {
        Compression::Unspecified | Compression::None => return bytes.clone(),
        Compression::Lz4 => lz4(bytes, room),
        Compression::Zstd => zstd::bulk::compress(bytes, ZSTD_LEVEL),
        Compression::Gzip => {
            let mut encoder = flate2::write::GzEncoder::new(room, flate2::Compression::default());
            encoder.write_all(bytes).and_then(|()| encoder.finish())
        }
    };
    compressed
        .expect("compressing from memory to memory does not fail")
        .into()
}

/// Writes the frame here, because the library's frame encoder takes half as long again as its block encoder.
fn lz4(bytes: &[u8], mut frame: Vec<u8>) -> io::Result<Vec<u8>> {
    let mut room = vec![0; get_maximum_output_size(bytes.len().min(LZ4_BLOCK_BYTES))];
    frame.extend_from_slice(&LZ4_HEADER);
    for content in bytes.chunks(LZ4_BLOCK_BYTES) {
        let (block, flag) = match compress_into(content, &mut room).map_err(io::Error::other)? {
            size if size < content.len() => (&room[..size], 0),
            _ => (content, LZ4_UNCOMPRESSED),
        };
        frame.extend_from_slice(&(block.len() as u32 | flag).to_le_bytes());
        frame.extend_from_slice(block);
    }
    frame.extend_from_slice(&LZ4_END_MARK);
    Ok(frame)
}

/// Decompresses the content of a batch to at most `limit` bytes. Memory grows with what is really there, never
/// with what a frame claims. Not compressed, the result shares the memory of `bytes`.
///
/// # Errors
/// [`Error::DecompressedTooLarge`], [`Error::WindowTooLarge`], [`Error::Malformed`] (also for anything behind the one
/// frame).
pub fn decompress(compression: Compression, bytes: &Bytes, limit: usize) -> Result<Bytes, Error> {
    match open(compression, bytes, limit)? {
        (_, Some(decoder)) => {
            let guess = bytes.len().saturating_mul(GROWTH_GUESS).min(limit);
            decoder.read_to_end(guess).map(Bytes::from)
        }
        (Cow::Owned(content), None) => Ok(content.into()),
        (Cow::Borrowed(_), None) => Ok(bytes.clone()),
    }
}

/// Decompresses an LZ4 frame of one block, as this crate writes it, without the large buffers that a decoder of frames clears
/// first. `None` for more content than `bytes_max` and for any other frame, which [`decompress`] may still take.
pub fn decompress_small_lz4(frame: &Bytes, bytes_max: usize) -> Option<Bytes> {
    let blocks = frame
        .strip_prefix(&LZ4_HEADER)?
        .strip_suffix(&LZ4_END_MARK)?;
    let (size, block) = blocks.split_first_chunk::<4>()?;
    let size = u32::from_le_bytes(*size);
    if (size & !LZ4_UNCOMPRESSED) as usize != block.len() || block.len() > bytes_max {
        return None;
    }
    if size & LZ4_UNCOMPRESSED != 0 {
        return Some(frame.slice_ref(block));
    }
    let content = lz4_flex::block::decompress(block, bytes_max);
    content.ok().map(Bytes::from)
}

/// Opens the content of a batch, with the limit and the errors of [`decompress`]: all of it, or nothing yet and a
/// decoder, if that takes less memory.
pub(super) fn open(
    compression: Compression,
    bytes: &[u8],
    limit: usize,
) -> Result<(Cow<'_, [u8]>, Option<Decoder<'_>>), Error> {
    let (frame, damaged) = match compression {
        Compression::Unspecified | Compression::None if bytes.len() > limit => {
            return Err(Error::DecompressedTooLarge { limit });
        }
        Compression::Unspecified | Compression::None => return Ok((Cow::Borrowed(bytes), None)),
        // The decoder takes a missing end mark for an end, and reads on behind one.
        Compression::Lz4 if lz4_frame_bytes(bytes) != Some(bytes.len()) => return Err(NOT_LZ4),
        Compression::Lz4 => (Frame::Lz4(FrameDecoder::new(bytes)), NOT_LZ4),
        Compression::Zstd => {
            let claimed = check_zstd(bytes, limit)?;
            // Without a window, a decoder has to look back on all of the content.
            if !matches!(zstd_window_bytes(bytes), Some(..=ZSTD_PIECES_WINDOW_MAX)) {
                let content = decompress_zstd(bytes, claimed, limit)?;
                return Ok((Cow::Owned(content), None));
            }
            let decoder = zstd::stream::read::Decoder::with_buffer(bytes);
            (Frame::Zstd(decoder.map_err(|_| NOT_ZSTD)?), NOT_ZSTD)
        }
        Compression::Gzip => (Frame::Gzip(GzDecoder::new(bytes)), NOT_GZIP),
    };
    let one_too_many = (limit as u64).saturating_add(1);
    let decoder = Decoder {
        frame: frame.take(one_too_many),
        damaged,
        limit,
    };
    Ok((Cow::Owned(Vec::new()), Some(decoder)))
}

/// Decompresses the one frame of a batch in pieces.
pub(super) struct Decoder<'a> {
    /// Ends one byte behind the limit, which tells that there is more.
    frame: io::Take<Frame<'a>>,
    /// The error for a frame that is not in order.
    damaged: Error,
    limit: usize,
}

enum Frame<'a> {
    Lz4(FrameDecoder<&'a [u8]>),
    Zstd(zstd::stream::read::Decoder<'static, &'a [u8]>),
    Gzip(GzDecoder<&'a [u8]>),
}

impl Read for Frame<'_> {
    fn read(&mut self, output: &mut [u8]) -> io::Result<usize> {
        match self {
            Frame::Lz4(decoder) => decoder.read(output),
            Frame::Zstd(decoder) => decoder.read(output),
            Frame::Gzip(decoder) => decoder.read(output),
        }
    }
}

impl Decoder<'_> {
    /// Decompresses some more to the front of `output`, which has room, and returns how much: 0 at the end of a frame
    /// that is in order.
    pub(super) fn read(&mut self, output: &mut [u8]) -> Result<usize, Error> {
        let read = self.frame.read(output);
        let read = read.map_err(|_| self.damaged.clone())?;
        if read == 0 {
            self.check_end()?;
        }
        Ok(read)
    }

    /// Decompresses the whole frame, to perhaps `guess` bytes.
    fn read_to_end(mut self, guess: usize) -> Result<Vec<u8>, Error> {
        let mut output = Vec::with_capacity(guess);
        let read = self.frame.read_to_end(&mut output);
        read.map_err(|_| self.damaged.clone())?;
        self.check_end()?;
        Ok(output)
    }

    /// Checks that the content has ended within the limit, and that nothing follows its frame.
    fn check_end(&self) -> Result<(), Error> {
        if self.frame.limit() == 0 {
            return Err(Error::DecompressedTooLarge { limit: self.limit });
        }
        let rest = match self.frame.get_ref() {
            // An empty block in the middle looks like the end to the decoder.
            Frame::Lz4(decoder) => decoder.get_ref(),
            Frame::Zstd(decoder) => decoder.get_ref(),
            Frame::Gzip(decoder) => decoder.get_ref(),
        };
        if rest.is_empty() {
            Ok(())
        } else {
            Err(self.damaged.clone())
        }
    }
}

/// Checks that `bytes` are one Zstandard frame within the limits, and returns the size of its content if it claims one.
fn check_zstd(bytes: &[u8], limit: usize) -> Result<Option<u64>, Error> {
    if let Some(size) = zstd_window_bytes(bytes)
        && size > limits::ZSTD_WINDOW_BYTES_MAX as u64
    {
        let limit = limits::ZSTD_WINDOW_BYTES_MAX;
        return Err(Error::WindowTooLarge { size, limit });
    }
    let claimed = zstd_safe::get_frame_content_size(bytes).unwrap_or_default();
    if claimed.is_some_and(|claimed| claimed > limit as u64) {
        return Err(Error::DecompressedTooLarge { limit });
    }
    // What follows the frame would be decompressed with it.
    match zstd_safe::find_frame_compressed_size(bytes) {
        Ok(size) if size == bytes.len() => Ok(claimed),
        _ => Err(NOT_ZSTD),
    }
}

/// Decompresses a Zstandard frame, whose content has `claimed` bytes, in one go.
fn decompress_zstd(bytes: &[u8], claimed: Option<u64>, limit: usize) -> Result<Vec<u8>, Error> {
    const TOO_SMALL: usize = ZSTD_ErrorCode::ZSTD_error_dstSize_tooSmall as usize;
    // Of what is reserved only that counts which is written.
    let mut output = Vec::with_capacity(claimed.map_or(limit, |claimed| claimed as usize));
    match zstd_safe::decompress(&mut output, bytes) {
        Ok(_) => {
            output.shrink_to_fit();
            Ok(output)
        }
        // The library gives its codes as negative numbers.
        Err(code) if claimed.is_none() && code == TOO_SMALL.wrapping_neg() => {
            Err(Error::DecompressedTooLarge { limit })
        }
        Err(_) => Err(NOT_ZSTD),
    }
}

/// The window that a Zstandard frame asks for; nothing if that is its content (RFC 8878, 3.1.1.1).
fn zstd_window_bytes(frame: &[u8]) -> Option<u64> {
    const SINGLE_SEGMENT: u8 = 1 << 5;

    let (magic, header) = frame.split_first_chunk::<4>()?;
    let [descriptor, window, ..] = *header else {
        return None;
    };
    let has_window =
        u32::from_le_bytes(*magic) == zstd_safe::MAGICNUMBER && descriptor & SINGLE_SEGMENT == 0;
    let base = 1_u64 << (10 + (window >> 3));
    has_window.then_some(base + base / 8 * u64::from(window & 7))
}

/// Bytes of the LZ4 frame that `bytes` starts with, from its magic number to its end mark and checksum; nothing if
/// there is no whole frame. Reads the lengths only.
fn lz4_frame_bytes(bytes: &[u8]) -> Option<usize> {
    const MAGIC: [u8; 4] = 0x184D_2204_u32.to_le_bytes();
    const BLOCK_CHECKSUM: u8 = 1 << 4;
    const CONTENT_SIZE: u8 = 1 << 3;
    const CONTENT_CHECKSUM: u8 = 1 << 2;
    const DICTIONARY: u8 = 1;

    if bytes.get(..4)? != MAGIC {
        return None;
    }
    let flags = *bytes.get(4)?;
    let optional = |flag: u8, size: usize| if flags & flag == 0 { 0 } else { size };
    // Magic number, flags, block descriptor, the optional fields, header checksum.
    let mut position = 4 + 2 + optional(CONTENT_SIZE, 8) + optional(DICTIONARY, 4) + 1;
    loop {
        let header = bytes.get(position..)?.first_chunk::<4>()?;
        position += 4;
        match u32::from_le_bytes(*header) {
            0 => break,
            size => {
                let size = usize::try_from(size & !LZ4_UNCOMPRESSED).ok()?;
                position = position.checked_add(size + optional(BLOCK_CHECKSUM, 4))?;
            }
        }
    }
    Some(position + optional(CONTENT_CHECKSUM, 4))
}

#[cfg(test)]
mod tests {
    use super::super::encode_records;
    use super::*;
    use crate::v1::LogRecord;

    const LIMIT: usize = limits::DECOMPRESSED_BYTES_MAX;

    fn content(record_count: usize) -> Bytes {
        let record = LogRecord {
            value: Some(Bytes::from_static(b"a somewhat longer value")),
            ..LogRecord::default()
        };
        encode_records(&vec![record; record_count])
    }

    #[test]
    fn bombs_are_refused_at_the_limit() {
        let zeros = Bytes::from(vec![0; LIMIT + 1]);
        for compression in [Compression::Lz4, Compression::Zstd, Compression::Gzip] {
            let bomb = compress(compression, &zeros);
            assert!(bomb.len() < LIMIT / 200, "{compression:?}: {}", bomb.len());
            let exploded = decompress(compression, &bomb, LIMIT);
            assert_eq!(exploded, Err(Error::DecompressedTooLarge { limit: LIMIT }));
            assert_eq!(
                decompress(compression, &bomb, LIMIT + 1).map(|b| b.len()),
                Ok(LIMIT + 1)
            );
        }
        // Streamed: the frame does not say its size.
        let mut encoder = zstd::stream::write::Encoder::new(Vec::new(), 1).expect("an encoder");
        encoder.write_all(&zeros).expect("memory");
        let bomb = Bytes::from(encoder.finish().expect("memory"));
        let exploded = decompress(Compression::Zstd, &bomb, LIMIT);
        assert_eq!(exploded, Err(Error::DecompressedTooLarge { limit: LIMIT }));
    }

    #[test]
    fn a_claimed_zstandard_size_is_not_believed() {
        // Magic number, an 8 byte content size, single segment: 1 TiB in 13 bytes.
        let mut claim = vec![0x28, 0xb5, 0x2f, 0xfd, 0xe0];
        claim.extend((1_u64 << 40).to_le_bytes());
        let exploded = decompress(Compression::Zstd, &claim.into(), LIMIT);
        assert_eq!(exploded, Err(Error::DecompressedTooLarge { limit: LIMIT }));
    }

    #[test]
    fn a_zstandard_window_of_128_mib_is_taken_and_a_larger_one_is_named() {
        // No content size, a window, one raw block of one byte that is the last.
        let frame = |window: u8| {
            let frame = [0x28, 0xb5, 0x2f, 0xfd, 0x00, window, 0x09, 0x00, 0x00, b'x'];
            decompress(Compression::Zstd, &frame.to_vec().into(), LIMIT)
        };
        for exponent in 0..=17 {
            assert_eq!(frame(exponent << 3), Ok(Bytes::from_static(b"x")));
        }
        let refused = |size| {
            let limit = 128 << 20;
            Err(Error::WindowTooLarge { size, limit })
        };
        assert_eq!(frame((17 << 3) | 1), refused(144 << 20));
        assert_eq!(frame(21 << 3), refused(2 << 30));
        assert_eq!(frame(0xff), refused(15 << 38));
    }

    #[test]
    fn a_zstandard_size_that_is_too_small_is_damage() {
        let zeros = Bytes::from(vec![0; 300]);
        let mut frame = compress(Compression::Zstd, &zeros).to_vec();
        // A size of two bytes is stored less 256.
        assert_eq!(frame[4] >> 6, 1);
        frame[5] -= 1;
        let refused = decompress(Compression::Zstd, &frame.into(), LIMIT);
        assert!(matches!(refused, Err(Error::Malformed { .. })));
    }

    #[test]
    fn a_batch_is_one_whole_frame_and_nothing_else() {
        let content = content(2);
        for compression in [Compression::Lz4, Compression::Zstd, Compression::Gzip] {
            let frame = compress(compression, &content);
            let refused = |bytes: Vec<u8>| {
                matches!(
                    decompress(compression, &bytes.into(), LIMIT),
                    Err(Error::Malformed { .. })
                )
            };
            assert_eq!(decompress(compression, &frame, LIMIT), Ok(content.clone()));
            assert!(refused([&frame[..], b"\0"].concat()), "{compression:?}");
            assert!(
                refused([&frame[..], b"garbage"].concat()),
                "{compression:?}"
            );
            assert!(
                refused([&frame[..], &frame[..]].concat()),
                "{compression:?}"
            );
            for cut in 0..frame.len() {
                assert!(
                    refused(frame[..cut].to_vec()),
                    "{compression:?} cut at {cut}"
                );
            }
        }
    }

    #[test]
    fn frames_made_by_other_encoders_are_read() {
        let content = content(20_000);
        use lz4_flex::frame::{BlockMode, BlockSize, FrameEncoder, FrameInfo};
        let info = FrameInfo::new()
            .block_mode(BlockMode::Linked)
            .block_size(BlockSize::Max64KB)
            .block_checksums(true)
            .content_checksum(true)
            .content_size(Some(content.len() as u64));
        let mut encoder = FrameEncoder::with_frame_info(info, Vec::new());
        encoder.write_all(&content).expect("memory");
        let frame = Bytes::from(encoder.finish().expect("memory"));
        assert_eq!(
            decompress(Compression::Lz4, &frame, LIMIT),
            Ok(content.clone())
        );

        let mut encoder = zstd::stream::write::Encoder::new(Vec::new(), 1).expect("an encoder");
        encoder.include_checksum(true).expect("a parameter");
        // As `zstd --long` does.
        encoder.window_log(27).expect("a parameter");
        encoder.long_distance_matching(true).expect("a parameter");
        encoder.write_all(&content).expect("memory");
        let frame = Bytes::from(encoder.finish().expect("memory"));
        assert_eq!(decompress(Compression::Zstd, &frame, LIMIT), Ok(content));
    }

    #[test]
    fn the_library_reads_lz4_frames_that_end_around_a_block() {
        for size in [0, 1, LZ4_BLOCK_BYTES, LZ4_BLOCK_BYTES + 1, 3 << 16] {
            let content = Bytes::from_iter((0..size).map(|it| (it % 251) as u8));
            let frame = compress(Compression::Lz4, &content);
            assert!(
                decompress(Compression::Lz4, &frame, size) == Ok(content),
                "{size}"
            );
        }
    }

    #[test]
    fn only_a_whole_small_lz4_frame_needs_no_decoder() {
        // One record is stored uncompressed.
        for content in [content(1), content(500)] {
            let frame = compress(Compression::Lz4, &content);
            assert_eq!(decompress_small_lz4(&frame, content.len() - 1), None);
            for cut in 0..frame.len() {
                assert_eq!(decompress_small_lz4(&frame.slice(..cut), 1 << 16), None);
            }
            assert_eq!(decompress_small_lz4(&frame, 1 << 16), Some(content));
        }
        let large = compress(Compression::Lz4, &content(20_000));
        assert_eq!(decompress_small_lz4(&large, LIMIT), None);
    }

    #[test]
    fn an_empty_block_in_an_lz4_frame_does_not_end_it() {
        let frame = compress(Compression::Lz4, &content(1)).to_vec();
        // Magic number and descriptor are 7 bytes; an uncompressed block of no bytes is only its header.
        let early = [&frame[..7], &0x8000_0000_u32.to_le_bytes(), &frame[7..]].concat();
        assert!(matches!(
            decompress(Compression::Lz4, &early.into(), LIMIT),
            Err(Error::Malformed { .. })
        ));
    }
}
