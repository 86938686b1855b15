//! The partition of records without a key.

use std::time::Duration;

use tokio::time::Instant;

/// Long enough for a busy sender to fill batches, and so short that a slow one moves on with every record.
const STAY: Duration = Duration::from_millis(10);

/// Stays until a batch is full, or until the first batch ends after a moment.
pub(super) struct Sticky {
    partition: u32,
    /// When the stay began. None: it is over.
    since: Option<Instant>,
    /// Whether the batch of the last record is sealed.
    is_sealed: bool,
}

impl Sticky {
    pub(super) fn new(partition_count: u32) -> Self {
        Sticky {
            partition: (crate::random::number() % u64::from(partition_count.max(1))) as u32,
            since: None,
            is_sealed: true,
        }
    }

    /// The partition of the next record.
    pub(super) fn choose(&mut self, partition_count: u32, now: Instant) -> u32 {
        if std::mem::take(&mut self.is_sealed) && self.since.is_none_or(|it| now >= it + STAY) {
            self.partition = (self.partition + 1) % partition_count.max(1);
            self.since = Some(now);
        }
        self.partition
    }

    pub(super) fn note_sealed(&mut self, partition: u32, is_full: bool) {
        if partition == self.partition {
            self.is_sealed = true;
            self.since = self.since.filter(|_| !is_full);
        }
    }
}
