//! Times of a partition's records, in spite of clocks that were wrong for a while.

use kelda_storage::Search;
use kelda_types::OffsetRow;

use super::{Group, PartitionGroup, PartitionView};

impl Group {
    /// What time it is, as most nodes say.
    pub fn now_ms(&self) -> i64 {
        self.peers.clocks().now_ms()
    }
}

impl PartitionGroup {
    /// What there was when the group was opened here.
    pub fn opened_with(&self) -> PartitionView {
        self.machine().opened_with
    }

    /// Searches for the first batch that was appended at `time_ms` or later, as it seems at `now_ms`.
    pub fn appended_since(&self, time_ms: i64, now_ms: i64) -> Search {
        let since = self.machine().partition().appended_since(time_ms, now_ms);
        Search::AppendTimeFrom(since)
    }

    /// Searches for the first batch with which the highest timestamp reaches `time_ms`.
    pub fn timestamp_since(&self, time_ms: i64) -> Search {
        let now_ms = self.group().now_ms();
        let since = self.machine().partition().timestamp_since(time_ms, now_ms);
        Search::TimestampFrom(since)
    }

    /// When the newest batch was appended at the latest, as it seems at `now_ms`.
    pub fn last_appended_at(&self, now_ms: i64) -> i64 {
        self.machine().partition().last_appended_at(now_ms)
    }

    /// When a batch was appended, as it seems at `now_ms`.
    pub fn appended_at(&self, row: &OffsetRow, now_ms: i64) -> i64 {
        self.machine().partition().appended_at(row, now_ms)
    }
}
