//! The write-ahead log: one frame for each transaction since the last checkpoint.
//!
//! The file is written in advance, so a commit needs no free space, and its sync changes no metadata of the file system.
//! A frame takes the first gap that it fits in, and a checkpoint frees the frames that it covers.

pub(super) mod changes;
mod frame;
mod remains;
mod space;

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use bytes::Bytes;

use super::redb::DatabaseFile;
use crate::directory::{File, RandomAccess as _, read_pages};
use crate::keys::Table;
use crate::{Config, Error};
pub(super) use changes::Change;
use frame::{BLOCK_BYTES, Block, Header};
pub(super) use remains::read_remains;
use space::Space;

/// Name of the file.
pub(crate) const WAL_FILE: &str = "kelda.wal";
/// The last row of a frame, which goes to no table. A salvage without metadata tells old frames by it.
const CHECKPOINT_KEY: &[u8] = b"checkpoint";
const BYTES_MIN: u64 = 64 << 10;
const BYTES_MAX: u64 = 8 << 20;
/// Bytes of the file for each partition with new records. A checkpoint copies some leaves for each, however few records it has.
const PARTITION_BYTES: u64 = 32 << 10;
/// The memtable grows with the file, and so does a start after a crash.
const GROWN_BYTES_MAX: u64 = 32 << 20;
/// Commits wait for each step of growth.
const GROWTH_BYTES: u64 = 2 << 20;
/// The part of a small volume that the file takes.
const VOLUME_PART: u64 = 8;
/// The part of the file that the chunks of one transaction may take: 128 KiB of a usual one.
const LARGE_PART: u64 = 64;
const LARGE_BYTES_MIN: u64 = 32 << 10;
/// Bytes that are read or zeroed with one call.
const STEP_BYTES: usize = 256 << 10;

/// Bytes of the file. It is longer only while many partitions write, a transaction does not fit, or a checkpoint waits for
/// free space.
pub(crate) fn wal_bytes(config: &Config) -> u64 {
    let bytes = (config.volume_bytes / VOLUME_PART).clamp(BYTES_MIN, BYTES_MAX);
    bytes.next_multiple_of(BLOCK_BYTES as u64)
}

/// With so many bytes of chunks, a second sync costs less than writing them twice. A sustained load of batches makes larger
/// transactions, so it writes them once.
pub(crate) fn large_bytes(config: &Config) -> usize {
    (wal_bytes(config) / LARGE_PART).max(LARGE_BYTES_MIN) as usize
}

/// What a start finds in the log.
#[derive(Default)]
pub(super) struct Replay {
    /// By commit sequence number.
    pub(super) transactions: BTreeMap<u64, Vec<Change>>,
    /// This transaction was durable, since the next one was begun.
    pub(super) durable: u64,
    /// Frames that lack a block.
    pub(super) repaired: usize,
    pub(super) is_foreign: bool,
    /// The file is shorter than any that is made.
    pub(super) is_cut: bool,
    pub(super) read_error: Option<io::Error>,
    space: Space,
    /// Where the last block ends, whichever frame it is of.
    written: u64,
}

impl Replay {
    /// Reads the frames after a checkpoint, given as the id of its storage and its commit sequence number. Without one, it
    /// reads those after the checkpoint that the newest frame names, or from the first in the file if it names none.
    pub(super) fn read(file: &File, checkpoint: Option<(u64, u64)>) -> io::Result<Self> {
        let (mut storage, known) = checkpoint.unzip();
        let mut before_first = None;
        let mut replay = Self::default();
        let mut frames: BTreeMap<(Header, u64), Vec<Block>> = BTreeMap::new();
        let length = file.len()?;
        replay.is_cut = length < BYTES_MIN;
        for start in (0..length).step_by(STEP_BYTES) {
            let (bytes, error) = read_pages(file, start..length.min(start + STEP_BYTES as u64));
            replay.read_error = replay.read_error.or(error);
            for (bytes, at) in bytes
                .chunks(BLOCK_BYTES)
                .zip((start..).step_by(BLOCK_BYTES))
            {
                let Some(block) = Block::decode(bytes) else {
                    continue;
                };
                let (header, before) =
                    (block.header, block.header.commit_sequence.saturating_sub(1));
                replay.written = at + BLOCK_BYTES as u64;
                if header.storage != *storage.get_or_insert(header.storage) {
                    replay.is_foreign = true;
                } else if Some(header.commit_sequence) > known {
                    before_first = before_first.or(Some(before));
                    replay.durable = replay.durable.max(before);
                    let end = at + ((header.blocks() - block.number) * BLOCK_BYTES) as u64;
                    frames.entry((header, end)).or_default().push(block);
                }
            }
        }
        let (mut after, mut whole) = (known, Vec::new());
        // The newest first.
        for ((header, end), blocks) in frames.into_iter().rev() {
            let body = frame::decode(header, &blocks);
            if let Some(mut changes) = body.as_deref().and_then(changes::decode) {
                let named = take_checkpoint(&mut changes);
                after = after.or(named).or(before_first);
                if Some(header.commit_sequence) > after {
                    replay
                        .transactions
                        .entry(header.commit_sequence)
                        .or_insert(changes);
                    replay.repaired += usize::from(blocks.len() < header.blocks());
                    whole.push(end.saturating_sub((header.blocks() * BLOCK_BYTES) as u64)..end);
                }
            }
        }
        for bytes in whole.into_iter().rev() {
            replay.space.occupy(bytes);
        }
        Ok(replay)
    }
}

/// Any error of it is final.
pub(super) struct Wal {
    file: DatabaseFile,
    /// The size that checkpoints go by.
    bytes: u64,
    /// Its limits. See [`wal_bytes`].
    bytes_min: u64,
    bytes_max: u64,
    /// Of the file.
    length: u64,
    space: Space,
    /// No frame lies behind this.
    written: u64,
}

impl Wal {
    /// Goes on beside the frames that a start has read.
    pub(super) fn resume(
        file: DatabaseFile,
        config: &Config,
        replay: Replay,
    ) -> Result<Self, Error> {
        let bytes = wal_bytes(config);
        let grown = (config.volume_bytes / VOLUME_PART).clamp(bytes, GROWN_BYTES_MAX);
        // A process that was killed may have left its last frame in the page cache alone.
        file.sync_data().map_err(Error::failed)?;
        Ok(Self {
            length: file.len().map_err(Error::failed)?,
            file,
            bytes,
            bytes_min: bytes,
            bytes_max: grown.next_multiple_of(BLOCK_BYTES as u64),
            space: replay.space,
            written: replay.written,
        })
    }

    /// Fills a new file.
    pub(super) fn create(file: DatabaseFile, config: &Config) -> Result<Self, Error> {
        zero(&file, 0..wal_bytes(config))?;
        Self::resume(file, config, Replay::default())
    }

    /// Makes a transaction durable, with one write and one sync. `checkpoint` is as for [`Replay::read`].
    pub(super) fn append(
        &mut self,
        checkpoint: (u64, u64),
        commit_sequence: u64,
        changes: &[Change],
    ) -> Result<(), Error> {
        let frame = encode(checkpoint, commit_sequence, changes);
        let bytes = self.space.find(frame.len() as u64);
        self.file
            .write(bytes.start, &frame)
            .map_err(Error::failed)?;
        self.written = self.written.max(bytes.end);
        self.length = self.length.max(bytes.end);
        self.space.occupy(bytes);
        self.file.sync_data().map_err(Error::failed)
    }

    /// Whether a checkpoint is due. The other half is for the commits beside it, or for a full disk, on which none can be made.
    pub(super) fn is_half_full(&self, counts_growth: bool) -> bool {
        let bytes = if counts_growth {
            self.bytes
        } else {
            self.bytes_min
        };
        self.space.used() >= bytes / 2
    }

    /// Bytes of the frames that a start would need.
    pub(super) fn used_bytes(&self) -> u64 {
        self.space.used()
    }

    /// Whether a checkpoint has to hurry, so that no commit will wait for it.
    pub(super) fn is_filling_up(&self) -> bool {
        self.space.used() >= self.bytes / 8 * 5
    }

    /// Whether commits have to wait for a checkpoint.
    pub(super) fn is_nearly_full(&self) -> bool {
        self.space.used() >= self.bytes / 8 * 7
    }

    /// Whether the next frame needs free space.
    pub(super) fn is_full(&self) -> bool {
        self.space.find(2 * BLOCK_BYTES as u64).end > self.bytes.max(self.length)
    }

    fn bytes_for(&self, partitions: usize) -> u64 {
        (partitions as u64 * PARTITION_BYTES).clamp(self.bytes_min, self.bytes_max)
    }

    /// Grows until it is less than half full, if so many partitions with new records are worth that, and it takes at most
    /// `spare_bytes` of the disk. Says whether it did.
    pub(super) fn grow_for(&mut self, partitions: usize, spare_bytes: u64) -> Result<bool, Error> {
        let needed = 2 * self.space.used();
        let bytes = (needed + GROWTH_BYTES).min(self.bytes_for(partitions));
        if bytes <= needed || bytes.saturating_sub(self.length) > spare_bytes {
            return Ok(false);
        }
        zero(&self.file, self.length.max(self.space.end())..bytes)?;
        self.file.sync_data().map_err(Error::failed)?;
        (self.bytes, self.length) = (bytes, self.length.max(bytes));
        Ok(true)
    }

    /// Notes that a checkpoint of all frames so far begins.
    pub(super) fn freeze(&mut self) {
        self.space.freeze();
    }

    /// Frees the frames of that checkpoint, which had records of so many partitions.
    pub(super) fn release(&mut self, partitions: usize) -> Result<(), Error> {
        self.space.release_frozen();
        let wanted = self.bytes_for(partitions);
        // Growing costs writes, so it does not follow every small change.
        if wanted == self.bytes_min || wanted < self.bytes / 2 {
            self.bytes = wanted;
        }
        let needed = self.bytes.max(self.space.end());
        if self.length > needed {
            (self.length, self.written) = (needed, self.written.min(needed));
            self.file.set_len(needed).map_err(Error::failed)?;
        }
        Ok(())
    }

    /// Overwrites the frames that a checkpoint has made needless.
    pub(super) fn erase(&mut self) -> Result<(), Error> {
        for gap in self.space.gaps() {
            zero(&self.file, gap.start..gap.end.min(self.written))?;
        }
        self.written = self.space.end();
        self.file.sync_data().map_err(Error::failed)
    }
}

fn encode((storage, checkpoint): (u64, u64), commit_sequence: u64, changes: &[Change]) -> Vec<u8> {
    let value = Bytes::copy_from_slice(&checkpoint.to_be_bytes());
    let last = (
        Table::Format,
        Bytes::from_static(CHECKPOINT_KEY),
        Some(value),
    );
    let body = changes::encode(changes.iter().chain([&last]));
    frame::encode(storage, commit_sequence, &body)
}

fn take_checkpoint(changes: &mut Vec<Change>) -> Option<u64> {
    let (_, _, value) =
        changes.pop_if(|(table, key, _)| *table == Table::Format && key[..] == *CHECKPOINT_KEY)?;
    value?.first_chunk().copied().map(u64::from_be_bytes)
}

fn zero(file: &DatabaseFile, range: Range<u64>) -> Result<(), Error> {
    let zeros = vec![0; STEP_BYTES];
    range.clone().step_by(STEP_BYTES).try_for_each(|at| {
        let bytes = (range.end - at).min(STEP_BYTES as u64) as usize;
        file.write(at, &zeros[..bytes]).map_err(Error::failed)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::directory::{Directory as _, Memory};

    #[test]
    fn without_metadata_the_frames_after_the_newest_checkpoint_count() {
        let frames = [(5, 8), (2, 4), (2, 5), (2, 6), (2, 7)];
        let frames = frames.map(|(checkpoint, sequence)| encode((1, checkpoint), sequence, &[]));
        let unnamed = [6, 7, 8, 4, 5].map(|sequence| frame::encode(1, sequence, &[]));
        for bytes in [
            unnamed.concat(),
            frames.concat(),
            [&frames[1..], &frames[..1]].concat().concat(),
        ] {
            let file = Memory::default().create(WAL_FILE).unwrap();
            file.set_len(BYTES_MIN).unwrap();
            file.write(0, &bytes).unwrap();
            let replay = Replay::read(&file, None).unwrap();
            assert!(replay.transactions.values().all(Vec::is_empty));
            assert!(replay.transactions.into_keys().eq(6..=8));
        }
    }
}
