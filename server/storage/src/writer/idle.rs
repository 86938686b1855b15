//! When a writer has fallen idle, and makes one checkpoint.
//!
//! Otherwise a quiet node would have its newest topics and records only in the write-ahead log, for any length of time.

use std::time::Duration;

// Stands still where a simulation stops it.
use tokio::time::Instant;

/// Time without a transaction.
const IDLE_AFTER: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(super) struct Idle {
    /// Of the last transaction that was seen.
    commit_sequence: u64,
    /// `None` once that transaction has had its checkpoint, so that nothing wakes the writer.
    due: Option<Instant>,
}

impl Idle {
    /// Time until the writer counts as idle.
    pub(super) fn wait(&self) -> Option<Duration> {
        let due = self.due?;
        Some(due.saturating_duration_since(Instant::now()))
    }

    /// Notes the last transaction, and says once for it that the writer has fallen idle.
    pub(super) fn begins(&mut self, commit_sequence: u64, now: Instant) -> bool {
        if std::mem::replace(&mut self.commit_sequence, commit_sequence) != commit_sequence {
            self.due = Some(now + IDLE_AFTER);
        }
        self.due.take_if(|due| *due <= now).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_writer_falls_idle_once_after_its_last_transaction() {
        let (mut idle, mut now) = (Idle::default(), Instant::now());
        for commit_sequence in 1..=3 {
            assert!(!idle.begins(commit_sequence, now));
            assert!(!idle.begins(commit_sequence, now + IDLE_AFTER / 2));
            now += IDLE_AFTER;
        }
        assert!(idle.begins(3, now));
        assert!(!idle.begins(3, now + IDLE_AFTER));
        assert_eq!(idle.wait(), None);
    }
}
