//! One pass: marks the replaced records, then reads all again and carries the others. The caller reads, proposes and paces.

use std::ops::Range;

use bytes::Bytes;
use kelda_proto::{
    batch::{Error, queue_fields, value_of},
    internal::v1::{CompactionState, partition_command::Carry},
};
use kelda_types::Offset;

use super::{Record, Source, mark::Marks, pack::Packer};

/// The memory of a pass.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// For the hashes of keys, at 21 to 28 bytes each. More keys take more rounds.
    pub key_bytes: usize,
    /// Records of one carry, before compression.
    pub carry_bytes: usize,
}

/// The rest of a partition's open pass. Only later records decide whether one survives, so any leader can continue it.
#[derive(Debug)]
pub struct Pass<H> {
    number: u64,
    offsets: Range<Offset>,
    tombstones_before: Offset,
    keeps_from: Offset,
    accepts_loss: bool,
    old_base_end: Offset,
    /// The ordinals of appended records are lowered by this, so that they follow those of the base and take few bits.
    unused_ordinals: u64,
    next: Offset,
    is_marking: bool,
    /// The records that the first round has read, and their stored bytes.
    seen_records: u64,
    seen_bytes: u64,
    hash: H,
    marks: Marks,
    packer: Packer,
}

impl<H: Fn(&[u8]) -> u128> Pass<H> {
    /// `None` if no pass is open. Two keys with one hash lose a record, so `hash` needs a secret key.
    pub fn resume(state: &CompactionState, limits: Limits, hash: H) -> Option<Self> {
        let (pass, base) = (state.pass?, state.base.unwrap_or_default());
        let offset = |stored: i64| Offset(stored.cast_unsigned());
        let next = offset(pass.next_offset);
        let first_appended = next.max(offset(base.end_offset));
        let unused_ordinals = first_appended.0.saturating_sub(base.record_count);
        let ordinal_count = offset(pass.end_offset).0.saturating_sub(unused_ordinals);
        Some(Self {
            number: state.pass_count,
            offsets: next..offset(pass.end_offset),
            tombstones_before: offset(pass.tombstones_before),
            keeps_from: offset(pass.keeps_from.unwrap_or(pass.end_offset)),
            accepts_loss: pass.accepts_loss,
            old_base_end: offset(base.end_offset),
            unused_ordinals,
            next,
            is_marking: true,
            seen_records: 0,
            seen_bytes: 0,
            hash,
            marks: Marks::new(limits.key_bytes, ordinal_count),
            packer: Packer::new(next, limits.carry_bytes),
        })
    }

    /// The offset whose source [`Pass::read`] needs next; `None` at the end.
    pub fn next_offset(&mut self, log_start: Offset) -> Option<Offset> {
        if log_start > self.next {
            (self.offsets.start, self.next) = (log_start, log_start);
            // If these records are not trimmed after all, the machine ignores the next carry.
            self.packer.begin_at(log_start.into());
        }
        Some(self.next).filter(|next| *next < self.offsets.end)
    }

    /// Takes that source. Returns the carries to propose at once, in order, each with its part.
    ///
    /// # Errors
    /// If the source is damaged, or is another one. The pass then makes no more carries, and must be resumed anew.
    pub fn read(&mut self, source: &Source, now_ms: i64) -> Result<Vec<(Carry, Bytes)>, Error> {
        let wanted = self.next..source.offsets().end.min(self.offsets.end);
        self.next = self.offsets.end;
        // A read that a trim has overtaken may bring later records, or a batch that the base has replaced.
        let is_replaced =
            matches!(source, Source::Batch { .. }) && wanted.start < self.old_base_end;
        if wanted.is_empty() || source.offsets().start > wanted.start || is_replaced {
            return Err(Error::Malformed {
                detail: "not the records that the pass has asked for",
            });
        }
        let is_first_read = self.is_marking && self.marks.is_first_round();
        if is_first_read {
            self.seen_bytes += source.bytes() as u64;
        }
        source.for_each(|record| {
            self.seen_records += u64::from(is_first_read);
            if wanted.contains(&record.offset) {
                self.take(record);
            }
        })?;
        // A hole must end at a record.
        let is_hole = self.accepts_loss && wanted.end < self.offsets.end;
        if !self.is_marking && matches!(source, Source::Lost(_)) && !is_hole {
            self.packer.push_lost(wanted.end);
        }
        if wanted.end < self.offsets.end {
            self.next = wanted.end;
        } else if self.is_marking {
            (self.is_marking, self.next) = (self.marks.end_round(), self.offsets.start);
        } else {
            self.packer.flush();
        }
        for (carry, _) in &mut self.packer.packed {
            (carry.pass, carry.time_ms) = (self.number, now_ms);
        }
        Ok(std::mem::take(&mut self.packer.packed))
    }

    /// An estimate from 0 to 100. Marking counts as the first half.
    pub fn progress_percent(&self) -> i32 {
        let after_start = |offset: Offset| offset.0.saturating_sub(self.offsets.start.0) as f64;
        let of_round = after_start(self.next) / after_start(self.offsets.end).max(1.0);
        let halves = match self.is_marking {
            true => self.marks.progress(of_round),
            false => 1.0 + of_round,
        };
        (halves * 50.0) as i32
    }

    /// The bytes of all its carries, if the survivors are of average size. It is valid from the first carry on.
    pub fn estimated_bytes(&self) -> u64 {
        let survivors = self
            .seen_records
            .saturating_sub(self.marks.replaced_count());
        (self.seen_bytes as f64 * survivors as f64 / self.seen_records.max(1) as f64) as u64
    }

    fn take(&mut self, record: Record<'_>) {
        let key = || queue_fields(record.encoded).key;
        let is_new = record.offset >= self.old_base_end;
        let ordinal = match is_new {
            true => record.offset.0 - self.unused_ordinals,
            false => record.ordinal,
        };
        if self.is_marking {
            if let Some(key) = key().filter(|_| record.offset < self.keeps_from) {
                self.marks.see((self.hash)(key), ordinal);
            }
        } else if !self.marks.is_replaced(ordinal) {
            let is_tombstone = value_of(record.encoded).is_none() && key().is_some();
            // The last record stays, so that every hole ends at a record, and readers reach the end.
            let is_last = record.offset.0 + 1 == self.offsets.end.0;
            if is_tombstone && record.offset < self.tombstones_before && !is_last {
                self.packer.drop_tombstone(record.offset);
            } else {
                self.packer.push(record, is_tombstone && is_new);
            }
        }
    }
}

/// The highest `StartPass.tombstones_before` that drops only tombstones which the base has had since `time_ms` or longer.
pub fn expired_tombstones_before(state: &CompactionState, time_ms: i64) -> i64 {
    let mut ages = state.tombstone_ages.iter();
    match ages.rfind(|it| it.since_ms <= time_ms) {
        Some(age) => age.end_offset,
        None => state.base.map_or(0, |it| it.tombstones_before),
    }
}
