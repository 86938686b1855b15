//! The bytes of a frame: its body in blocks that have a checksum each, and a parity block.
//!
//! The parity makes up for any one block. Without it, a damaged last frame would pass for a torn one, and a damaged frame
//! in the middle would take the votes and states of many groups with it.

use std::cell::LazyCell;

use crate::codec::crc32c;

/// A page of the operating system. No two frames share one, so a torn write touches nothing that was acknowledged.
pub(super) const BLOCK_BYTES: usize = 4096;
/// The checksum of the block, its number within the frame, and the [`Header`].
const HEADER_BYTES: usize = 32;
const PAYLOAD_BYTES: usize = BLOCK_BYTES - HEADER_BYTES;

/// What all blocks of a frame repeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Header {
    pub(super) commit_sequence: u64,
    pub(super) storage: u64,
    length: u32,
    /// Of the body. It tells a torn frame from the one that took its number after the restart.
    crc: u32,
}

/// One piece of a frame.
pub(super) struct Block {
    pub(super) header: Header,
    pub(super) number: usize,
    payload: Vec<u8>,
}

impl Header {
    /// Blocks of the frame, with the parity.
    pub(super) fn blocks(self) -> usize {
        (self.length as usize).div_ceil(PAYLOAD_BYTES).max(1) + 1
    }

    fn put_block(self, frame: &mut Vec<u8>, payload: &[u8], padding: &[u8; PAYLOAD_BYTES]) {
        let start = frame.len();
        let mut header = [0; HEADER_BYTES];
        header[4..8].copy_from_slice(&((start / BLOCK_BYTES) as u32).to_be_bytes());
        header[8..16].copy_from_slice(&self.commit_sequence.to_be_bytes());
        header[16..24].copy_from_slice(&self.storage.to_be_bytes());
        header[24..28].copy_from_slice(&self.length.to_be_bytes());
        header[28..].copy_from_slice(&self.crc.to_be_bytes());
        frame.extend_from_slice(&header);
        frame.extend_from_slice(payload);
        frame.extend_from_slice(&padding[payload.len()..]);
        let crc = crc32c(&frame[start + 4..]);
        frame[start..start + 4].copy_from_slice(&crc.to_be_bytes());
    }
}

/// The odd parity of the first bytes of payloads. That of all blocks of a frame but one is the missing payload.
fn parity<'p>(payloads: impl Iterator<Item = &'p [u8]>, bytes: usize) -> Vec<u8> {
    let mut parity = vec![u8::MAX; bytes];
    for payload in payloads {
        for (sum, byte) in parity.iter_mut().zip(payload) {
            *sum ^= byte;
        }
    }
    parity
}

/// Encodes a body of less than 4 GiB.
pub(super) fn encode(storage: u64, commit_sequence: u64, body: &[u8]) -> Vec<u8> {
    let header = Header {
        commit_sequence,
        storage,
        length: body.len() as u32,
        crc: crc32c(body),
    };
    let mut frame = Vec::with_capacity(header.blocks() * BLOCK_BYTES);
    let mut payloads = body.chunks(PAYLOAD_BYTES);
    for _ in 1..header.blocks() {
        let payload = payloads.next().unwrap_or_default();
        header.put_block(&mut frame, payload, &[0; PAYLOAD_BYTES]);
    }
    let parity = parity(body.chunks(PAYLOAD_BYTES), body.len().min(PAYLOAD_BYTES));
    header.put_block(&mut frame, &parity, &[u8::MAX; PAYLOAD_BYTES]);
    frame
}

impl Block {
    /// `None` unless its checksum holds.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let (crc, rest) = bytes.split_first_chunk()?;
        (u32::from_be_bytes(*crc) == crc32c(rest)).then(|| Self::decode_unverified(bytes))?
    }

    pub(super) fn decode_unverified(mut bytes: &[u8]) -> Option<Self> {
        fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
            bytes.split_off(..N)?.try_into().ok()
        }
        let _crc: [u8; 4] = take(&mut bytes)?;
        let number = u32::from_be_bytes(take(&mut bytes)?) as usize;
        let header = Header {
            commit_sequence: u64::from_be_bytes(take(&mut bytes)?),
            storage: u64::from_be_bytes(take(&mut bytes)?),
            length: u32::from_be_bytes(take(&mut bytes)?),
            crc: u32::from_be_bytes(take(&mut bytes)?),
        };
        (number < header.blocks() && bytes.len() == PAYLOAD_BYTES).then(|| Self {
            header,
            number,
            payload: bytes.to_vec(),
        })
    }
}

/// The body of a frame, from its blocks in order. `None` if more than one is missing.
pub(super) fn decode(header: Header, blocks: &[Block]) -> Option<Vec<u8>> {
    if blocks.len() + 1 < header.blocks() {
        return None;
    }
    let body = join(header, blocks);
    (crc32c(&body) == header.crc).then_some(body)
}

/// The same without a check. If several blocks are missing, meaningless bytes stand in for them.
pub(super) fn join(header: Header, blocks: &[Block]) -> Vec<u8> {
    let payloads = blocks.iter().map(|block| &block.payload[..]);
    let missing = LazyCell::new(|| parity(payloads, PAYLOAD_BYTES));
    let (mut body, mut found) = (Vec::new(), blocks.iter().peekable());
    for number in 0..header.blocks() - 1 {
        match found.next_if(|block| block.number == number) {
            Some(block) => body.extend_from_slice(&block.payload),
            None => body.extend_from_slice(&missing),
        }
    }
    body.truncate(header.length as usize);
    body
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn read(frame: &[u8]) -> Option<Vec<u8>> {
        let blocks: Vec<_> = frame
            .chunks(BLOCK_BYTES)
            .filter_map(Block::decode)
            .collect();
        decode(blocks.first()?.header, &blocks)
    }

    proptest! {
        #[test]
        fn a_frame_survives_one_damaged_block_and_not_two(
            length in prop_oneof![0..3usize, PAYLOAD_BYTES - 1..PAYLOAD_BYTES + 2, 0..30_000usize],
            at in 0..1_000_000usize,
        ) {
            let body: Vec<u8> = (0..length).map(|it| (it % 251) as u8).collect();
            let mut frame = encode(1, 2, &body);
            let bytes = frame.len();
            prop_assert_eq!(read(&frame), Some(body.clone()));
            frame[at % bytes] ^= 1;
            prop_assert_eq!(read(&frame), Some(body));
            frame[(at + BLOCK_BYTES) % bytes] ^= 1;
            prop_assert_eq!(read(&frame), None);
        }
    }
}
