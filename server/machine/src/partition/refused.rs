//! Tells the bytes of refused writes from those of records, so that retention does not count them and a pass can free them.

use kelda_proto::internal::v1::partition_state::Refused;

use super::Partition;

/// Beyond so many stretches, neighbours are joined. Retention then keeps up to a sixteenth of the records for too long.
const STRETCHES_MAX: usize = 32;
/// What a refused batch takes in the log beside its records, about.
pub(super) const HEAD_BYTES: u64 = 128;

impl Partition {
    /// The bytes of refused writes that its records keep from the purge.
    pub fn refused_bytes(&self) -> u64 {
        self.state.refused.iter().map(|it| it.stored_bytes).sum()
    }

    /// A value of [`Partition::end_bytes`] after which at least `bytes` of records lie, up to the value `end_bytes`.
    pub fn start_of_last_bytes(&self, end_bytes: u64, bytes: u64) -> u64 {
        let stretches = self.state.refused.iter().rev();
        stretches.fold(end_bytes.saturating_sub(bytes), |start, it| {
            let is_within = it.end_bytes > start;
            start.saturating_sub(if is_within { it.aborted_bytes } else { 0 })
        })
    }

    /// The most bytes that transactions have aborted since [`Partition::end_bytes`] had this value.
    pub fn aborted_bytes_since(&self, start_bytes: u64) -> u64 {
        let since = |it: &Refused| {
            it.end_bytes
                .saturating_sub(start_bytes)
                .min(it.aborted_bytes)
        };
        self.state.refused.iter().map(since).sum()
    }

    /// Notes a refused write. `end_bytes` has just grown by its `aborted_bytes`.
    pub(super) fn note_refused(&mut self, aborted_bytes: u64, stored_bytes: u64) {
        let (offset, end_bytes) = (self.state.next_offset, self.state.end_bytes);
        if stored_bytes == 0 || offset == self.state.log_start_offset {
            return;
        }
        let base_end = self.base().map_or(0, |it| it.end_offset);
        let stretches = &mut self.state.refused;
        stretches.retain(|it| it.offset >= base_end);
        let follows = stretches.last().is_some_and(|it| it.offset == offset);
        stretches.push(Refused {
            offset,
            start_bytes: end_bytes.saturating_sub(aborted_bytes),
            end_bytes,
            aborted_bytes,
            stored_bytes,
        });
        let count = stretches.len();
        let record_bytes = |at: &usize| {
            let (first, second) = (stretches[at - 1], stretches[*at]);
            let span = second.end_bytes.saturating_sub(first.start_bytes);
            span.saturating_sub(first.aborted_bytes.saturating_add(second.aborted_bytes))
        };
        let joined = match follows {
            true => Some(count - 1),
            false if count > STRETCHES_MAX => (1..count).min_by_key(record_bytes),
            false => None,
        };
        if let Some(at) = joined {
            let second = stretches.remove(at);
            let first = &mut stretches[at - 1];
            (first.offset, first.end_bytes) = (second.offset, second.end_bytes);
            first.aborted_bytes = first.aborted_bytes.saturating_add(second.aborted_bytes);
            first.stored_bytes = first.stored_bytes.saturating_add(second.stored_bytes);
        }
    }
}
