//! LZ4 frames.
//!
//! The library's frame decoder clears a buffer of the announced block size, up to 4 MiB for a batch of a few bytes, and
//! copies each block twice. So the frame is read here. Its checksums are skipped, since that of the batch covers it.

use std::io::{self, Write};

use lz4_flex::block::{DecompressError, decompress_into, decompress_into_with_dict};
use lz4_flex::frame::{BlockSize, FrameEncoder, FrameInfo};

use super::compression::{Failure, GROWTH};
use crate::wire::primitives::{array, take};

const MAGIC: [u8; 4] = 0x184d_2204_u32.to_le_bytes();
const VERSION_1: u8 = 1 << 6;
const INDEPENDENT_BLOCKS: u8 = 1 << 5;
const BLOCK_CHECKSUM: u8 = 1 << 4;
const CONTENT_SIZE: u8 = 1 << 3;
const CONTENT_CHECKSUM: u8 = 1 << 2;
const OPTIONS: u8 = INDEPENDENT_BLOCKS | BLOCK_CHECKSUM | CONTENT_SIZE | CONTENT_CHECKSUM;
const UNCOMPRESSED: u32 = 1 << 31;

/// Writes independent blocks, the only kind that Java reads.
pub(super) fn compress(content: &[u8]) -> io::Result<Vec<u8>> {
    let info = FrameInfo::new().block_size(BlockSize::Max64KB);
    let mut encoder = FrameEncoder::with_frame_info(info, Vec::with_capacity(content.len() / 2));
    encoder.write_all(content)?;
    Ok(encoder.finish()?)
}

/// Writes the content over the start of `output`, and returns its size.
pub(super) fn decompress(
    mut input: &[u8],
    limit: usize,
    output: &mut Vec<u8>,
) -> Result<usize, Failure> {
    let input = &mut input;
    let [magic @ .., flags, _block_size] = array::<6>(input)?;
    if magic != MAGIC || flags & !OPTIONS != VERSION_1 {
        return Err(Failure::Damaged);
    }
    let optional = |flag: u8, size: usize| if flags & flag == 0 { 0 } else { size };
    take(input, optional(CONTENT_SIZE, 8))?;
    let [_header_checksum] = array(input)?;
    let mut end = 0;
    while let size @ 1.. = u32::from_le_bytes(array(input)?) {
        let block = take(input, (size & !UNCOMPRESSED) as usize)?;
        if size & UNCOMPRESSED == 0 {
            end += decompress_block(block, flags & INDEPENDENT_BLOCKS == 0, end, limit, output)?;
        } else if block.len() <= limit - end {
            grow(output, end + block.len());
            output[end..][..block.len()].copy_from_slice(block);
            end += block.len();
        } else {
            return Err(Failure::TooLarge);
        }
        take(input, optional(BLOCK_CHECKSUM, 4))?;
    }
    if input.len() != optional(CONTENT_CHECKSUM, 4) {
        return Err(Failure::Damaged);
    }
    Ok(end)
}

fn decompress_block(
    block: &[u8],
    is_linked: bool,
    start: usize,
    limit: usize,
    output: &mut Vec<u8>,
) -> Result<usize, Failure> {
    const USUAL_BLOCK_BYTES: usize = 64 << 10;
    const RATIO_MAX: usize = 255;

    // A usual block fits at the first attempt, and a tiny one gets no more than it can fill.
    let usual = block.len().saturating_mul(RATIO_MAX).min(USUAL_BLOCK_BYTES);
    let mut room = block.len().saturating_mul(GROWTH).max(usual);
    loop {
        grow(output, start + room.min(limit - start));
        let end = output.len().min(limit);
        let (earlier, free) = output[..end].split_at_mut(start);
        let written = if is_linked {
            decompress_into_with_dict(block, free, earlier)
        } else {
            decompress_into(block, free)
        };
        match written {
            Ok(written) => return Ok(written),
            Err(DecompressError::OutputTooSmall { .. }) if end < limit => {
                room = (end - start).saturating_mul(GROWTH);
            }
            Err(DecompressError::OutputTooSmall { .. }) => return Err(Failure::TooLarge),
            Err(_) => return Err(Failure::Damaged),
        }
    }
}

fn grow(output: &mut Vec<u8>, size: usize) {
    output.resize(size.max(output.len()), 0);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_cannot_read_what_an_earlier_one_has_left_in_the_output() {
        for flags in [VERSION_1, VERSION_1 | INDEPENDENT_BLOCKS] {
            for distance in 0..3 {
                // One literal, a match of 8 bytes at this distance, and a last literal.
                let block = [6, 0, 0, 0, 0x14, b'a', distance, 0, 0x10, b'z'];
                let frame = [&MAGIC[..], &[flags, 0x40, 0], &block, &[0; 4]].concat();
                let mut output = b"secret".repeat(100);
                let size = decompress(&frame, 1000, &mut output).ok();
                let expected = (distance == 1).then_some(&b"aaaaaaaaaz"[..]);
                assert_eq!(size.map(|size| &output[..size]), expected);
            }
        }
    }
}
