//! The four codecs, with decompression within a limit.

use std::io::{self, Read, Write};

use zstd::zstd_safe::{self, zstd_sys::ZSTD_ErrorCode};

use super::{Error, lz4};
use crate::Cause;
use crate::wire::primitives::{array, take};

/// A decoder first gets this many times its input as room, and this many times more whenever that is too little.
pub(super) const GROWTH: usize = 4;

/// The header of Java's Snappy framing: a magic number and two versions.
const XERIAL_HEADER: &[u8; 16] = b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01";
const XERIAL_MAGIC_BYTES: usize = 8;
const XERIAL_BLOCK_BYTES: usize = 32 << 10;
/// Snappy's densest element makes 64 bytes from 3.
const SNAPPY_RATIO_MAX: usize = 22;

/// The codec of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compression {
    None = 0,
    Gzip = 1,
    /// Read both raw and in Java's framing, and written in the latter.
    Snappy = 2,
    Lz4 = 3,
    /// Clients expect it only from version 10 of Fetch on.
    Zstd = 4,
}

/// Why a decoder stopped.
pub(super) enum Failure {
    Damaged,
    TooLarge,
}

impl From<Cause> for Failure {
    fn from(_: Cause) -> Self {
        Self::Damaged
    }
}

impl Compression {
    /// Every codec, in the order of their ids.
    pub const ALL: [Self; 5] = [Self::None, Self::Gzip, Self::Snappy, Self::Lz4, Self::Zstd];

    /// Its name in a producer's `compression.type`.
    pub fn name(self) -> &'static str {
        ["none", "gzip", "snappy", "lz4", "zstd"][self as usize]
    }

    pub(super) fn from_id(id: u16) -> Result<Self, Error> {
        let known = Self::ALL.get(usize::from(id)).copied();
        known.ok_or(Error::UnknownCompression(id))
    }

    /// Returns `None` if the content stays as it is.
    pub(super) fn compress(self, content: &[u8]) -> Option<Vec<u8>> {
        let compressed = match self {
            Self::None => return None,
            Self::Gzip => compress_gzip(content),
            Self::Snappy => compress_snappy(content),
            Self::Lz4 => lz4::compress(content),
            Self::Zstd => zstd::bulk::compress(content, zstd::DEFAULT_COMPRESSION_LEVEL),
        };
        Some(compressed.expect("compressing from memory to memory does not fail"))
    }

    pub(super) fn decompress<'a>(
        self,
        input: &'a [u8],
        limit: usize,
        output: &'a mut Vec<u8>,
    ) -> Result<&'a [u8], Error> {
        // LZ4 writes over the bytes of earlier batches, which spares it from zeroing its room again.
        if self != Self::Lz4 {
            output.clear();
        }
        let outcome = match self {
            Self::None if input.len() <= limit => return Ok(input),
            Self::None => Err(Failure::TooLarge),
            Self::Gzip => decompress_gzip(input, limit, output),
            Self::Snappy => decompress_snappy(input, limit, output).map(|()| output.len()),
            Self::Lz4 => lz4::decompress(input, limit, output),
            Self::Zstd => decompress_zstd(input, limit, output).map(|()| output.len()),
        };
        match outcome {
            Ok(size) if size <= limit => Ok(&output[..size]),
            Ok(_) | Err(Failure::TooLarge) => Err(Error::TooLarge { limit }),
            Err(Failure::Damaged) => Err(Error::Decompression(self)),
        }
    }
}

fn compress_gzip(content: &[u8]) -> io::Result<Vec<u8>> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::default());
    encoder.write_all(content)?;
    encoder.finish()
}

/// Returns the size of the content, or one more than the limit. `read_to_end` would take more memory than a small limit allows.
fn decompress_gzip(input: &[u8], limit: usize, output: &mut Vec<u8>) -> Result<usize, Failure> {
    let (mut decoder, mut size) = (flate2::bufread::MultiGzDecoder::new(input), 0);
    while size <= limit {
        if size == output.len() {
            let room = input.len().saturating_mul(GROWTH).max(2 * size + 1);
            output.resize(room.min(limit.saturating_add(1)), 0);
        }
        match decoder.read(&mut output[size..]) {
            Ok(0) => break,
            Ok(read) => size += read,
            Err(_) => return Err(Failure::Damaged),
        }
    }
    Ok(size)
}

fn compress_snappy(content: &[u8]) -> io::Result<Vec<u8>> {
    let mut encoder = snap::raw::Encoder::new();
    let mut output = XERIAL_HEADER.to_vec();
    for block in content.chunks(XERIAL_BLOCK_BYTES) {
        let block = encoder.compress_vec(block)?;
        output.extend_from_slice(&(block.len() as u32).to_be_bytes());
        output.extend_from_slice(&block);
    }
    Ok(output)
}

fn decompress_snappy(mut input: &[u8], limit: usize, output: &mut Vec<u8>) -> Result<(), Failure> {
    if !input.starts_with(&XERIAL_HEADER[..XERIAL_MAGIC_BYTES]) {
        return snappy_block(input, limit, output);
    }
    take(&mut input, XERIAL_HEADER.len())?;
    while !input.is_empty() {
        let length = u32::from_be_bytes(array(&mut input)?);
        snappy_block(take(&mut input, length as usize)?, limit, output)?;
    }
    Ok(())
}

fn snappy_block(block: &[u8], limit: usize, output: &mut Vec<u8>) -> Result<(), Failure> {
    let announced = snap::raw::decompress_len(block).map_err(|_| Failure::Damaged)?;
    if announced > block.len().saturating_mul(SNAPPY_RATIO_MAX) {
        return Err(Failure::Damaged);
    }
    let start = output.len();
    if announced > limit - start {
        return Err(Failure::TooLarge);
    }
    output.resize(start + announced, 0);
    let written = snap::raw::Decoder::new().decompress(block, &mut output[start..]);
    written.map(drop).map_err(|_| Failure::Damaged)
}

/// Decompresses in one call, because the streaming decoder allocates the window that a frame announces.
fn decompress_zstd(input: &[u8], limit: usize, output: &mut Vec<u8>) -> Result<(), Failure> {
    // The library returns its codes negated.
    const TOO_SMALL: usize = (ZSTD_ErrorCode::ZSTD_error_dstSize_tooSmall as usize).wrapping_neg();
    const BLOCK_BYTES: usize = 128 << 10;

    let mut room = input.len().saturating_mul(GROWTH).max(BLOCK_BYTES);
    loop {
        output.reserve_exact(room.min(limit));
        match zstd_safe::decompress(output, input) {
            Ok(_) => return Ok(()),
            Err(TOO_SMALL) if output.capacity() >= limit => return Err(Failure::TooLarge),
            Err(TOO_SMALL) => room = output.capacity().saturating_mul(GROWTH),
            Err(_) => return Err(Failure::Damaged),
        }
    }
}
