//! Verifies the entries and offset rows of a Raft group in its files, step by step, whatever the tail holds. The caller sets
//! the pace.

use std::ops::{ControlFlow, Range};

use kelda_types::{LogIndex, Offset, RaftGroupId};

use super::backend::{Order, Read};
use super::keys::{self, Place, Table};
use super::tail::weight;
use super::{Error, RaftGroupStore, Search, Storage, reader};

/// Bytes that one step reads, unless an entry is larger.
const STEP_BYTES: usize = 256 << 10;
/// What a block of offset rows counts for beside its bytes.
const BLOCK_OVERHEAD: usize = 64;

/// What is left to verify of a group. The ends are fixed, so that a log which grows faster than it is read holds up no other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScrubCursor {
    /// The group.
    pub group: RaftGroupId,
    pub(super) entries: Range<u64>,
    pub(super) offsets: Range<u64>,
}

/// The outcome of one step.
#[derive(Debug)]
pub enum Scrubbed {
    /// About so many bytes are sound.
    Sound(usize),
    /// An entry, or a run of offset rows, is damaged. The next step goes on after it.
    Damaged(Error),
}

/// One walk through one group.
pub struct Scrub {
    store: RaftGroupStore,
    cursor: ScrubCursor,
    /// How many reads had met damage when the walk began; `None` if another process began it.
    damage_count: Option<u64>,
}

impl Scrub {
    /// Begins with a group that is loaded, and whose records end at `end`.
    pub fn begin(store: RaftGroupStore, end: Offset) -> Self {
        let (entries, count) = store
            .group
            .with(|tail| (tail.indexes(), tail.damage.count()));
        Self {
            cursor: ScrubCursor {
                group: store.id(),
                entries,
                offsets: 0..end.0,
            },
            damage_count: Some(count),
            store,
        }
    }

    /// Goes on with a walk through this group.
    pub fn resume(store: RaftGroupStore, cursor: ScrubCursor) -> Self {
        Self {
            store,
            cursor,
            damage_count: None,
        }
    }

    /// Where it goes on.
    pub fn cursor(&self) -> &ScrubCursor {
        &self.cursor
    }

    /// Verifies the next piece, and notes damage as any read does. `None` ends the walk; if no read has met damage since it
    /// began, the group no longer counts as damaged. Errors are never damage.
    pub async fn step(&mut self, log_start: Offset) -> Result<Option<Scrubbed>, Error> {
        let first = self.indexes().start;
        let ScrubCursor {
            entries, offsets, ..
        } = &mut self.cursor;
        entries.start = entries.start.max(first);
        offsets.start = offsets.start.max(log_start.0);
        match (entries.is_empty(), offsets.is_empty()) {
            (false, _) => self.entries().await.map(Some),
            (true, false) => self.offset_rows().await.map(Some),
            (true, true) => {
                self.finish().await;
                Ok(None)
            }
        }
    }

    async fn entries(&mut self) -> Result<Scrubbed, Error> {
        let (place, Range { start, end }) = (self.store.group.place, self.cursor.entries.clone());
        let read = move |view: &dyn Read| {
            let entries = reader::entries(view, place, LogIndex(start), LogIndex(end), STEP_BYTES)?;
            Ok((
                entries.len() as u64,
                entries.iter().map(weight).sum::<usize>(),
            ))
        };
        let (next, scrubbed) = match self.read(read).await {
            // They were not purged meanwhile, so the rest is truncated or still on its way to the disk.
            Ok((0, _)) if self.indexes().start <= start => (end, Scrubbed::Sound(0)),
            Ok((count, bytes)) => (start + count, Scrubbed::Sound(bytes)),
            Err(error) if error.is_corrupt() => (start + 1, self.confirm(error, start)),
            Err(error) => return Err(error),
        };
        self.cursor.entries.start = next;
        Ok(scrubbed)
    }

    async fn offset_rows(&mut self) -> Result<Scrubbed, Error> {
        let (place, Range { start, end }) = (self.store.group.place, self.cursor.offsets.clone());
        let read = move |view: &dyn Read| sound_rows(view, place, Offset(start));
        let (next, scrubbed) = match self.read(read).await {
            Ok(Some((next, bytes))) => (next.0, Scrubbed::Sound(bytes)),
            Ok(None) => (end, Scrubbed::Sound(0)),
            Err(error) if error.is_corrupt() => {
                let around = self.store.bracket(Search::Contains(Offset(start))).await;
                let after = around.ok().and_then(|around| around.after);
                let (next, index) = after.map_or((end, self.indexes().end), |row| {
                    (row.base_offset.0, row.index.0)
                });
                (next, self.confirm(error, index.saturating_sub(1)))
            }
            Err(error) => return Err(error),
        };
        self.cursor.offsets.start = next.max(start + 1);
        Ok(scrubbed)
    }

    /// Reads a second time after a failure, to tell damage from an error that passes. Only that read notes it: a note starts
    /// the repair, which could delete the damage before the scrub has reported it.
    async fn read<T: Send + 'static>(
        &self,
        work: impl Fn(&dyn Read) -> Result<T, Error> + Copy + Send + 'static,
    ) -> Result<T, Error> {
        match self.store.view_without_note(work).await {
            Err(error) if error.is_corrupt() => self.store.view(work).await,
            read => read,
        }
    }

    fn confirm(&self, error: Error, last_index: u64) -> Scrubbed {
        self.store
            .group
            .with(|tail| tail.damage.confirm(LogIndex(last_index)));
        Scrubbed::Damaged(error)
    }

    async fn finish(&self) {
        let place = self.store.group.place;
        // The damage may be in the rows beside the log.
        let state = move |view: &dyn Read| reader::state(view, place).map(drop);
        if self.store.damage().is_some() && self.store.view(state).await.is_ok() {
            self.store.group.with(|tail| {
                if self.damage_count == Some(tail.damage.count()) {
                    tail.damage.forget();
                }
            });
        }
    }

    fn indexes(&self) -> Range<u64> {
        self.store.group.with(|tail| tail.indexes())
    }
}

/// Verifies offset rows from the one that contains `from` on, and returns where they end and their bytes. `None`: the files
/// have no more.
fn sound_rows(
    view: &dyn Read,
    place: Place,
    from: Offset,
) -> Result<Option<(Offset, usize)>, Error> {
    let Some(first) = reader::find(view, place, Search::Contains(from))? else {
        return Ok(None);
    };
    let block = reader::floor(view, place, first.base_offset)?;
    let (mut next, mut bytes) = (block.map_or(first, |it| it.rows[0]).base_offset, 0);
    let (low, high) = (keys::offset(place, next), keys::place_end(place));
    // The scan just ends at a gap or an error. The next step searches there, and so fails at the place of the damage.
    let _ = view.scan(
        Table::Offsets,
        &low,
        &high,
        Order::Ascending,
        &mut |key, value| match reader::decode_block(place, key, value) {
            Ok(block) if block.rows[0].base_offset == next && bytes < STEP_BYTES => {
                next = block.rows.last().map_or(next, |row| row.end_offset());
                bytes += value.len() + BLOCK_OVERHEAD;
                ControlFlow::Continue(())
            }
            _ => ControlFlow::Break(()),
        },
    );
    Ok(Some((next.max(first.end_offset()), bytes)))
}

impl RaftGroupStore {
    /// Whether it counts as damaged although no [`Scrub`] has found damage: the error may have passed.
    pub fn is_damage_unconfirmed(&self) -> bool {
        self.group.with(|tail| tail.damage.is_unconfirmed())
    }
}

impl Storage {
    /// Frees the caches of the sealed volumes, so that the next reads go to the files.
    pub fn close_sealed(&self) {
        for handle in self.handles.iter() {
            handle.shared.backend.close_sealed();
        }
    }
}
