//! The space and the lifetime of the idempotency keys of a home. Keys leave only by age, or a repeat would commit again.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::share::Accounts;

/// Space for the outcomes of all principals.
pub(super) const BYTES_MAX: usize = 12 << 20;

/// See the module. Times are those of a monotonic clock.
#[derive(Clone, Debug, Default)]
pub struct Keys {
    taken: Accounts,
    /// Owner and size, by the time of expiry and the key of the row.
    kept: BTreeMap<(i64, Bytes), (u64, usize)>,
}

impl Keys {
    /// Whether an owner may take more space. It gets no more than it leaves free, so it cannot crowd out the others.
    pub fn has_room(&self, owner: u64, bytes: usize) -> bool {
        let own = self.taken.of(owner) + bytes;
        own + self.taken.total() + bytes <= BYTES_MAX
    }

    /// Takes space until it is released.
    pub fn reserve(&mut self, owner: u64, bytes: usize) {
        self.taken.add(owner, bytes);
    }

    /// Returns reserved space.
    pub fn release(&mut self, owner: u64, bytes: usize) {
        self.taken.remove(owner, bytes);
    }

    /// Takes space for a stored row until it expires.
    pub fn keep(&mut self, row: Bytes, owner: u64, bytes: usize, until_ms: i64) {
        self.reserve(owner, bytes);
        self.kept.insert((until_ms, row), (owner, bytes));
    }

    /// When the next row expires.
    pub fn next_expiry_ms(&self) -> Option<i64> {
        self.kept
            .first_key_value()
            .map(|((until_ms, _), _)| *until_ms)
    }

    /// Takes out a row that has expired.
    pub fn pop_expired(&mut self, now_ms: i64) -> Option<Bytes> {
        let first = self.kept.first_entry().filter(|it| it.key().0 <= now_ms)?;
        let ((_, row), (owner, bytes)) = first.remove_entry();
        self.release(owner, bytes);
        Some(row)
    }
}
