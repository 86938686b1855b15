//! What a consumer group has done beside its stored counts. It is not stored: the coordinator takes it with each write.

use kelda_proto::{
    internal::v1::StoredPosition,
    v1::{DeadLetterReason, FailureReason},
};

use super::{Causes, ConsumerGroup, Death, Key};

/// See the module.
#[derive(Clone, Debug, Default)]
pub struct Activity {
    /// False if the consumer group was created or deleted, so that its earlier activity is that of another one.
    pub goes_on: bool,
    /// Deliveries that have failed.
    pub failed: i64,
    /// Commits that have moved an offset.
    pub commits: i64,
    /// By how many records it has reduced its lag. A reset or a retry may make it negative.
    pub progress: i64,
    /// Why records have failed or were given up.
    pub causes: Causes,
}

/// The lag in a partition is the end of its log less this.
pub(super) fn passed(stored: &StoredPosition) -> i64 {
    let due = stored.summary.map_or(0, |it| it.due_records);
    stored.offset.unwrap_or(0).saturating_sub(due)
}

impl ConsumerGroup {
    /// The activity since the last call. Call it after [`ConsumerGroup::changes`].
    pub fn take_activity(&mut self) -> Activity {
        let next = Activity {
            goes_on: self.exists(),
            ..Activity::default()
        };
        std::mem::replace(&mut self.activity, next)
    }

    pub(super) fn note_failure(&mut self, death: &Death) {
        self.activity.failed += 1;
        self.note_cause(death.reason, &death.detail);
    }

    pub(super) fn note_cause(&mut self, reason: DeadLetterReason, detail: &str) {
        let reason = match reason {
            DeadLetterReason::Unspecified => FailureReason::Unspecified,
            DeadLetterReason::Nacked => FailureReason::Nacked,
            DeadLetterReason::LeaseExpired => FailureReason::LeaseExpired,
            DeadLetterReason::MemberLost => FailureReason::MemberLost,
            DeadLetterReason::Rejected => FailureReason::Rejected,
            DeadLetterReason::Retention => FailureReason::Retention,
            DeadLetterReason::FilterFailed => FailureReason::FilterFailed,
        };
        let now_ms = self.now.wall_ms;
        self.activity.causes.add(reason, detail, 1, now_ms);
    }

    /// Compares the changed positions with those that were written last. The first one of a partition is its start, not progress.
    pub(super) fn note_progress(&mut self) {
        for key in &self.changed {
            if let Key::Position(id) = key
                && let Some(partition) = self.partitions.get_mut(id)
            {
                let now = passed(&partition.stored);
                let before = partition.passed.replace(now).unwrap_or(now);
                let progress = &mut self.activity.progress;
                *progress = progress.saturating_add(now.saturating_sub(before));
            }
        }
    }
}
