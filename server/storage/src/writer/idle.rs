//! When a writer that has little to do makes a checkpoint.
//!
//! Otherwise a quiet node would have its newest topics and records only in the write-ahead log, for any length of time.

use std::time::Duration;

// Stands still where a simulation stops it.
use tokio::time::Instant;

/// Time without a transaction.
const IDLE_AFTER: Duration = Duration::from_secs(3);
/// Time that transactions may go on without a checkpoint. A busy writer fills its log sooner, and so makes no further one.
const DELAY_MAX: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct Idle {
    /// Of the last transaction that was seen.
    commit_sequence: u64,
    /// Of the last checkpoint that was seen.
    checkpoint: u64,
    /// `None` once that transaction has had its checkpoint, so that nothing wakes the writer.
    due: Option<Instant>,
    /// Further transactions cannot move `due` beyond this.
    deadline: Option<Instant>,
}

impl Idle {
    /// Time until a checkpoint is due.
    pub(super) fn wait(&self) -> Option<Duration> {
        let due = self.due?;
        Some(due.saturating_duration_since(Instant::now()))
    }

    /// Notes the last transaction. Returns whether no checkpoint was planned before it.
    pub(super) fn note(&mut self, commit_sequence: u64, now: Instant) -> bool {
        if std::mem::replace(&mut self.commit_sequence, commit_sequence) == commit_sequence {
            return false;
        }
        let deadline = *self.deadline.get_or_insert(now + DELAY_MAX);
        self.due.replace(deadline.min(now + IDLE_AFTER)).is_none()
    }

    /// Notes the last transaction and the last checkpoint, and says once that another checkpoint is due.
    pub(super) fn is_due(&mut self, commit_sequence: u64, checkpoint: u64, now: Instant) -> bool {
        if std::mem::replace(&mut self.checkpoint, checkpoint) != checkpoint {
            self.deadline = None;
        }
        self.note(commit_sequence, now);
        let is_due = self.due.take_if(|due| *due <= now).is_some();
        self.deadline.take_if(|_| is_due);
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_writer_falls_idle_once_after_its_last_transaction() {
        let (mut idle, mut now) = (Idle::default(), Instant::now());
        for commit_sequence in 1..=3 {
            assert!(!idle.is_due(commit_sequence, 0, now));
            assert!(!idle.is_due(commit_sequence, 0, now + IDLE_AFTER / 2));
            now += IDLE_AFTER;
        }
        assert!(idle.is_due(3, 0, now));
        assert!(!idle.is_due(3, 0, now + IDLE_AFTER));
        assert_eq!(idle.wait(), None);
    }

    #[test]
    fn a_trickle_gets_checkpoints_unless_it_fills_the_log_sooner() {
        let seconds_due = |checkpoint: fn(u64) -> u64| {
            let (mut idle, start) = (Idle::default(), Instant::now());
            let at = |second| start + Duration::from_secs(second);
            let due = (1..=70).filter(|it| idle.is_due(*it, checkpoint(*it), at(*it)));
            due.collect::<Vec<_>>()
        };
        assert_eq!(seconds_due(|_| 0), [31, 62]);
        assert!(seconds_due(|second| second / 20 * 20).is_empty());
    }
}
