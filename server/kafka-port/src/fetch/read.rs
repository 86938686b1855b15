//! One read of a partition, with its conversion and its room in the budget of answers.

use std::sync::Arc;

use kelda_admission::{Answer, Room};
use kelda_broker::{Error, PartitionReader, Reader};
use kelda_proto::limits::RECORD_BYTES_MAX;
use kelda_types::Offset;

use super::convert::{Batch, Format, convert, is_quick};

/// A read stays a little below its size, since an excess would make a tiny batch, and so a further fetch.
const FILL: f64 = 0.98;

/// A read that has not begun. It owns all that it needs, because it may outlast its fetch.
pub(super) struct Read {
    pub(super) reader: Reader,
    pub(super) partition: PartitionReader,
    pub(super) answer: Arc<Answer>,
    pub(super) from: i64,
    pub(super) format: Format,
    /// The wanted bytes after conversion. It may yield twice as many.
    pub(super) size: usize,
    /// As the last read has found it.
    pub(super) expansion: f64,
    pub(super) skips_lost: bool,
}

/// The result of a [`Read`].
pub(super) struct Found {
    pub(super) batches: Vec<Batch>,
    /// `None` if the budget was used up, and the batches are small enough to need no room.
    pub(super) room: Option<Arc<Room>>,
    /// The offset of the next read.
    pub(super) next_offset: i64,
    pub(super) expansion: f64,
    /// Whether it has left records that were there when it began.
    pub(super) is_behind: bool,
}

impl Read {
    pub(super) async fn run(self) -> Result<Found, Error> {
        let memory = self
            .partition
            .memory_for((2 * self.size).max(RECORD_BYTES_MAX));
        loop {
            let room = Arc::new(self.answer.reserve(memory).await);
            let found = self.within(&room).await?;
            let bytes = found.batches.iter().map(|it| it.bytes.len()).sum();
            // The refusal makes the next room a full one.
            if room.fits(bytes) || self.answer.keep(&room, bytes) {
                room.shrink_to(bytes);
                return Ok(found);
            }
        }
    }

    async fn within(&self, room: &Arc<Room>) -> Result<Found, Error> {
        let (from, end) = (self.from, self.partition.bounds().end);
        let rest = Offset(from.cast_unsigned())..Offset(u64::MAX);
        let stored_bytes = (room.limit(self.size) as f64 * FILL / self.expansion) as usize;
        let mut found = Found {
            batches: Vec::new(),
            room: None,
            next_offset: from,
            expansion: self.expansion,
            is_behind: false,
        };
        let stored = match self
            .partition
            .read(rest.start, rest.end, stored_bytes)
            .await
        {
            Ok(stored) if stored.is_empty() => return Ok(found),
            Ok(stored) => stored,
            // The reader has changed from a follower to its leader, which has applied less. The next cursor asks properly.
            Err(Error::OffsetOutOfRange { end, .. }) if rest.start > end => {
                return Err(Error::NotReady);
            }
            Err(error) if self.skips_lost => {
                found.next_offset = self.partition.skip_damaged(rest, error)?.to_offset;
                return Ok(found);
            }
            Err(error) => return Err(error),
        };
        let format = Format {
            bytes_max: room.limit(self.format.bytes_max),
            ..self.format
        };
        let is_quick = is_quick(&stored, format);
        // The work keeps the room, also if this read is cancelled meanwhile.
        let (kept, size) = (Arc::clone(room), self.size);
        let work = move || convert(&stored, from, format, kept.limit(2 * size));
        let converted = if is_quick {
            work()
        } else {
            self.reader.decompress(work).await?
        };
        let undecodable = || self.partition.undecodable();
        let converted = converted.ok_or_else(undecodable)?;
        let next_offset = converted
            .batches
            .last()
            .ok_or_else(undecodable)?
            .next_offset;
        Ok(Found {
            batches: converted.batches,
            // The node has only a few lean rooms, so none may wait for a client.
            room: (!room.is_lean()).then(|| Arc::clone(room)),
            next_offset,
            expansion: converted.expansion,
            is_behind: next_offset < i64::from(end),
        })
    }
}
