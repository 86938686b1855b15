//! The write-ahead log: one frame for each transaction since the last checkpoint.
//!
//! The file is written in advance, so a commit needs no free space, and its sync changes no metadata of the file system.
//! After a checkpoint the frames begin at its start again.

pub(super) mod changes;
mod frame;

use std::collections::BTreeMap;
use std::io;

use redb::StorageBackend as _;

use super::redb::DatabaseFile;
use crate::directory::{File, read_pages};
use crate::{Config, Error};
pub(super) use changes::Change;
use frame::{BLOCK_BYTES, Block, Header};

/// Name of the file.
pub(crate) const WAL_FILE: &str = "kelda.wal";
const BYTES_MIN: u64 = 64 << 10;
const BYTES_MAX: u64 = 8 << 20;
/// The part of a small volume that the file takes.
const VOLUME_PART: u64 = 8;
/// Bytes that are read or zeroed with one call.
const STEP_BYTES: usize = 256 << 10;

/// Bytes of the file. It is longer only while a transaction does not fit, or a checkpoint waits for free space.
pub(crate) fn wal_bytes(config: &Config) -> u64 {
    let bytes = (config.volume_bytes / VOLUME_PART).clamp(BYTES_MIN, BYTES_MAX);
    bytes.next_multiple_of(BLOCK_BYTES as u64)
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
    /// Where the last transaction ends.
    end: u64,
    /// Where the last block ends, whichever frame it is of.
    written: u64,
}

impl Replay {
    /// Reads the frames after a checkpoint, given as the id of its storage and its commit sequence number. Without one, it
    /// reads those since the log last began at its start.
    pub(super) fn read(file: &File, mut checkpoint: Option<(u64, u64)>) -> io::Result<Self> {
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
                let (storage, after) = *checkpoint.get_or_insert((header.storage, before));
                replay.written = at + BLOCK_BYTES as u64;
                if header.storage != storage {
                    replay.is_foreign = true;
                } else if header.commit_sequence > after {
                    replay.durable = replay.durable.max(before);
                    let end = at + ((header.blocks() - block.number) * BLOCK_BYTES) as u64;
                    frames.entry((header, end)).or_default().push(block);
                }
            }
        }
        for ((header, end), blocks) in frames {
            let body = frame::decode(header, &blocks);
            if let Some(changes) = body.as_deref().and_then(changes::decode) {
                replay.transactions.insert(header.commit_sequence, changes);
                replay.repaired += usize::from(blocks.len() < header.blocks());
                replay.end = end;
            }
        }
        Ok(replay)
    }
}

/// Any error of it is final.
pub(super) struct Wal {
    file: DatabaseFile,
    /// See [`wal_bytes`].
    bytes: u64,
    /// Where the next frame goes.
    end: u64,
    /// No frame lies behind this.
    written: u64,
}

impl Wal {
    /// Fills a new file.
    pub(super) fn create(file: DatabaseFile, config: &Config) -> Result<Self, Error> {
        let bytes = wal_bytes(config);
        let mut wal = Self {
            file,
            bytes,
            end: 0,
            written: bytes,
        };
        wal.erase().map(|()| wal)
    }

    /// Goes on behind the frames that a start has read.
    pub(super) fn resume(
        file: DatabaseFile,
        config: &Config,
        replay: &Replay,
    ) -> Result<Self, Error> {
        // A process that was killed may have left its last frame in the page cache alone.
        file.sync_data().map_err(Error::failed)?;
        Ok(Self {
            file,
            bytes: wal_bytes(config),
            end: replay.end,
            written: replay.written,
        })
    }

    /// Makes a transaction durable, with one write and one sync.
    pub(super) fn append(
        &mut self,
        storage: u64,
        commit_sequence: u64,
        changes: &[Change],
    ) -> Result<(), Error> {
        let frame = frame::encode(storage, commit_sequence, &changes::encode(changes));
        self.file.write(self.end, &frame).map_err(Error::failed)?;
        self.end += frame.len() as u64;
        self.written = self.written.max(self.end);
        self.file.sync_data().map_err(Error::failed)
    }

    /// Whether a checkpoint is due. The other half is for a full disk, on which none can be made.
    pub(super) fn is_half_full(&self) -> bool {
        self.end >= self.bytes / 2
    }

    /// Whether the next frame needs free space.
    pub(super) fn is_full(&self) -> bool {
        self.end + 2 * BLOCK_BYTES as u64 > self.bytes
    }

    /// Begins at the start again, after a checkpoint.
    pub(super) fn rewind(&mut self) -> Result<(), Error> {
        self.end = 0;
        if self.written > self.bytes {
            self.written = self.bytes;
            self.file.set_len(self.bytes).map_err(Error::failed)?;
        }
        Ok(())
    }

    /// Overwrites the frames that a checkpoint has made needless.
    pub(super) fn erase(&mut self) -> Result<(), Error> {
        let zeros = vec![0; STEP_BYTES];
        for at in (self.end..self.written).step_by(STEP_BYTES) {
            let bytes = (self.written - at).min(STEP_BYTES as u64) as usize;
            self.file
                .write(at, &zeros[..bytes])
                .map_err(Error::failed)?;
        }
        self.written = self.end;
        self.file.sync_data().map_err(Error::failed)
    }
}
