//! How far the scrub has come, so that it gets through all data although the node restarts.
//!
//! The file is overwritten in place and never synced: it needs no free space, and its loss only makes a pass start over.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use kelda_types::RaftGroupId;

use super::codec::crc32c;
use super::marker::private;
use super::{ScrubCursor, Storage};

/// Name of the file in the first data directory.
const SCRUB_FILE: &str = "kelda.scrub";
/// Numbers in the file, before their checksum.
const NUMBERS: usize = 6;
/// In place of the group between two passes.
const NO_GROUP: u64 = u64::MAX;

/// See the module.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScrubProgress {
    /// When the last pass ended, or the node began to scrub; milliseconds since the Unix epoch.
    pub ended_ms: i64,
    /// Where the pass is that is under way.
    pub cursor: Option<ScrubCursor>,
}

impl Storage {
    /// What was saved last, if that can be read. Blocks.
    pub fn scrub_progress(&self) -> Option<ScrubProgress> {
        let (mut numbers, mut crc) = ([[0; 8]; NUMBERS], [0; 4]);
        let file = File::open(self.scrub_file()?).ok()?;
        file.read_exact_at(numbers.as_flattened_mut(), 0).ok()?;
        file.read_exact_at(&mut crc, 8 * NUMBERS as u64).ok()?;
        let [ended_ms, group, index, end_index, offset, end_offset] =
            numbers.map(u64::from_be_bytes);
        let cursor = ScrubCursor {
            group: RaftGroupId(group),
            entries: index..end_index,
            offsets: offset..end_offset,
        };
        (crc32c(numbers.as_flattened()).to_be_bytes() == crc).then_some(ScrubProgress {
            ended_ms: ended_ms.cast_signed(),
            cursor: (group != NO_GROUP).then_some(cursor),
        })
    }

    /// Saves it, unless the storage is in memory. Blocks.
    pub fn save_scrub_progress(&self, progress: ScrubProgress) -> io::Result<()> {
        let Some(path) = self.scrub_file() else {
            return Ok(());
        };
        let (group, entries, offsets) = progress.cursor.map_or((NO_GROUP, 0..0, 0..0), |it| {
            (it.group.0, it.entries, it.offsets)
        });
        let ended_ms = progress.ended_ms.cast_unsigned();
        let numbers: [u64; NUMBERS] = [
            ended_ms,
            group,
            entries.start,
            entries.end,
            offsets.start,
            offsets.end,
        ];
        let mut bytes = numbers.map(u64::to_be_bytes).concat();
        bytes.extend(crc32c(&bytes).to_be_bytes());
        private().open(path)?.write_all_at(&bytes, 0)
    }

    fn scrub_file(&self) -> Option<PathBuf> {
        let directory = self.handles.first()?.shared.config.data_dir.as_ref()?;
        Some(directory.join(SCRUB_FILE))
    }
}
