//! The scrub of one replica, and its pace.

use std::{ops::Range, sync::Arc, time::Duration};

use kelda_consensus::{Beat, Group};
use kelda_storage::{self as storage, Scrub, ScrubCursor, Scrubbed, background::Share};
use kelda_telemetry::ScrubMetrics;
use kelda_types::Offset;
use tokio::time::{Instant, sleep_until};

use crate::partition::Partition;

/// What a step counts for at least: thousands of empty partitions cost seeks and CPU, too.
const STEP_BYTES_MIN: u64 = 32 << 10;
/// The time between two bursts.
pub(super) const PERIOD: Duration = Duration::from_secs(1);

/// A replica that runs on this node.
pub(super) enum Replica {
    Catalog(Box<Group>),
    Partition(Arc<Partition>),
}

/// One walk through a replica.
pub(super) struct Walk<'a> {
    replica: &'a Replica,
    scrub: Scrub,
    has_found_damage: bool,
}

/// Reads come in one burst a second, on the beat: then an idle processor wakes up for them least.
pub(super) struct Pace {
    pub(super) share: Share,
    pub(super) beat: Beat,
}

/// The storage is closed or has failed.
pub(super) struct StorageEnded;

impl Replica {
    pub(super) fn raft_group(&self) -> &Group {
        match self {
            Self::Catalog(raft_group) => raft_group,
            Self::Partition(partition) => &partition.raft_group,
        }
    }

    /// Topic and number for the log; the catalog has neither.
    pub(super) fn name(&self) -> (Option<&str>, Option<i32>) {
        let partition = self.partition();
        partition.map(|it| (it.topic.as_str(), it.number.0)).unzip()
    }

    /// The offsets that have rows, unlike cold ones and a base. `None`: its machine has no records, and is all in memory.
    pub(super) fn offsets(&self) -> Option<Range<Offset>> {
        let view = self.partition()?.log().ok()?.raft_group.view();
        Some(view.keep_from.offset..view.end)
    }

    /// A walk from `cursor`, or from the start.
    pub(super) fn walk(&self, cursor: Option<ScrubCursor>) -> Walk<'_> {
        let store = self.raft_group().store().clone();
        let scrub = match cursor {
            Some(cursor) => Scrub::resume(store, cursor),
            None => Scrub::begin(store, self.offsets().map_or(Offset(0), |it| it.end)),
        };
        Walk {
            replica: self,
            scrub,
            has_found_damage: false,
        }
    }

    fn partition(&self) -> Option<&Partition> {
        match self {
            Self::Catalog(_) => None,
            Self::Partition(partition) => Some(partition),
        }
    }
}

impl Walk<'_> {
    pub(super) fn cursor(&self) -> ScrubCursor {
        self.scrub.cursor().clone()
    }

    /// Verifies the next piece. Returns whether there was one.
    pub(super) async fn step(
        &mut self,
        metrics: &ScrubMetrics,
        pace: &mut Pace,
    ) -> Result<bool, StorageEnded> {
        let (topic, partition) = self.replica.name();
        let raft_group = self.replica.raft_group().id();
        let log_start = self.replica.offsets().map_or(Offset(0), |it| it.start);
        let bytes = match self.scrub.step(log_start).await {
            Ok(Some(Scrubbed::Sound(bytes))) => bytes as u64,
            Ok(Some(Scrubbed::Damaged(error))) => {
                // One line a replica: a lost volume has thousands of entries.
                if !std::mem::replace(&mut self.has_found_damage, true) {
                    tracing::error!(topic, partition, %raft_group, %error, "the scrub found damage: see docs/run/recovery.md");
                }
                metrics.damaged();
                0
            }
            Ok(None) => return Ok(false),
            Err(storage::Error::Closed | storage::Error::Failed(_)) => return Err(StorageEnded),
            Err(error) => {
                tracing::warn!(topic, partition, %raft_group, %error, "the scrub skips the rest of a replica until its next pass");
                return Ok(false);
            }
        };
        metrics.verified(bytes);
        pace.share
            .spend(bytes.max(STEP_BYTES_MIN), 0.0, Instant::now());
        Ok(true)
    }
}

impl Pace {
    pub(super) fn is_used_up(&mut self) -> bool {
        self.share.wait(Instant::now()) >= PERIOD
    }

    /// Waits until the next step is allowed.
    pub(super) async fn rest(&mut self) {
        while self.is_used_up() {
            sleep_until(self.beat.next(PERIOD)).await;
        }
    }
}
