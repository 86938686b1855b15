//! Local retention. The leader commits the local start, and each replica purges up to there after it has seen the objects in its
//! own store. No record becomes invisible, so neither consumer groups nor a restore hold it.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::FutureExt as _;
use kelda_consensus::PartitionView;
use kelda_machine::{partition::tier::is_page, topic_config::Effective};
use kelda_proto::internal::v1::tier_command::{Action, Lost};
use kelda_storage::{Search, Storage};
use kelda_types::{NodeId, Offset};
use tokio::time::{Instant, timeout};

use super::{
    objects::{Failure, Folder, commit},
    verify::verify,
};
use crate::{log::Log, read::rows::first_local_match};

/// A disk is tight while its room above the floor is less than the floor, this part of its data, or so many segments.
const TIGHT_PART: u64 = 16;
const TIGHT_SEGMENTS: u64 = 4;
/// Pause between two steps that free a tight disk.
const TIGHT_INTERVAL: Duration = Duration::from_secs(1);
/// A step leaves half of a log, unless that is less than this.
const HALF_BYTES_MIN: u64 = 16 << 20;
/// How long a move waits for the store, and then for the purge. A frozen follower delays that by 5 s.
const MOVE_CHECK_TIMEOUT: Duration = Duration::from_secs(3);
const MOVE_PURGE_TIMEOUT: Duration = Duration::from_secs(15);

/// How much the disks of a partition need space.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Pressure {
    None,
    /// The leader's disk is near its floor.
    Tight,
    /// The disk of a replica is below its floor. A follower still takes records for a while then.
    Short,
}

impl Pressure {
    pub(super) fn on(log: &Log, lacking: &BTreeSet<NodeId>, is_tight: bool) -> Self {
        let members = (!lacking.is_empty()).then(|| log.raft_group.group().members());
        match members {
            Some(it)
                if it
                    .voters
                    .union(&it.learners)
                    .any(|node| lacking.contains(node)) =>
            {
                Self::Short
            }
            _ if is_tight => Self::Tight,
            _ => Self::None,
        }
    }
}

/// Whether the disk would be tight with `more_bytes` on it.
pub(super) fn is_tight(storage: &Storage, segment_bytes: u64, more_bytes: u64) -> bool {
    storage.free_space().is_ok_and(|it| {
        let room = it
            .free_bytes
            .saturating_add(it.reusable_bytes)
            .saturating_sub(it.floor_bytes)
            .saturating_sub(more_bytes);
        room < it.floor_bytes.max(it.used_bytes / TIGHT_PART)
            || room / TIGHT_SEGMENTS < segment_bytes
    })
}

/// The leader applies local retention at once when one of these changes.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct Inputs {
    config: Effective,
    pressure: Pressure,
    uploaded_end: Offset,
}

/// The last run of local retention.
pub(super) struct Checked {
    inputs: Inputs,
    at: Instant,
    end_bytes: u64,
    /// From then until the next batch becomes too old.
    left: Duration,
}

impl Inputs {
    pub(super) fn new(view: &PartitionView, config: &Effective, pressure: Pressure) -> Self {
        Self {
            config: *config,
            pressure,
            uploaded_end: view.tier.uploaded_end,
        }
    }

    /// The time until [`apply_retention`] is due.
    pub(super) fn wait(&self, log: &Log, view: &PartitionView, interval: Duration) -> Duration {
        let has_gap = has_gap(log, view);
        if !has_gap && local_start(view) >= self.uploaded_end {
            return Duration::MAX;
        }
        let status = log.uploads();
        let Some(last) = status.checked.as_ref().filter(|it| it.inputs == *self) else {
            return Duration::ZERO;
        };
        let pause = if has_gap || self.pressure != Pressure::None {
            TIGHT_INTERVAL
        } else if last.end_bytes == view.end_bytes {
            last.left.max(interval)
        } else {
            interval
        };
        pause.saturating_sub(last.at.elapsed())
    }
}

/// Whether the replica has purged records that neither a description nor a base covers.
fn has_gap(log: &Log, view: &PartitionView) -> bool {
    view.upload_from() < view.keep_from.offset && log.raft_group.compaction().base.is_none()
}

fn local_start(view: &PartitionView) -> Offset {
    view.tier.local_start.max(view.trimmed_before)
}

/// The time until a batch is too old for the disk.
pub(super) fn time_left(log: &Log, config: &Effective, appended_ms: i64) -> Duration {
    config
        .local_retention_ms
        .map_or(Duration::MAX, |retention_ms| {
            let age_ms = log.raft_group.group().now_ms().saturating_sub(appended_ms);
            Duration::from_millis(u64::try_from(retention_ms.saturating_sub(age_ms)).unwrap_or(0))
        })
}

/// Raises the local start as far as the topic or the disks ask.
pub(super) async fn apply_retention(log: &Log, inputs: Inputs) -> Result<(), Failure> {
    skip_purged(log).await?;
    let (raft_group, config) = (&log.raft_group, &inputs.config);
    let (view, half) = (raft_group.view(), raft_group.stored_bytes() / 2);
    let bytes_max = match inputs.pressure {
        Pressure::None => config.local_retention_bytes,
        Pressure::Tight if half >= HALF_BYTES_MIN => {
            Some(config.local_retention_bytes.unwrap_or(half).min(half))
        }
        Pressure::Tight | Pressure::Short => Some(0),
    };
    let (mut start, mut left) = (Offset(0), Duration::MAX);
    if let Some(retention_ms) = config.local_retention_ms {
        let now_ms = raft_group.group().now_ms();
        let search = raft_group.appended_since(now_ms.saturating_sub(retention_ms), now_ms);
        let (young, row) = first_local_match(log, &view, search).await?;
        start = young;
        if let Some(row) = row {
            left = time_left(log, config, raft_group.appended_at(&row, now_ms));
        }
    }
    if let Some(bytes_max) = bytes_max {
        let search = Search::EndBytesAbove(view.end_bytes.saturating_sub(bytes_max));
        start = start.max(first_local_match(log, &view, search).await?.0);
    }
    // A replica can upload a missing segment again only if it has all of it.
    let within = raft_group.tier_object_from(start);
    if let Some(segment) = within.filter(|it| !is_page(it) && it.start_offset < start.0) {
        start = Offset(match inputs.pressure {
            Pressure::None => segment.start_offset,
            Pressure::Tight | Pressure::Short => segment.end_offset,
        });
    }
    raise(log, start).await?;
    log.uploads().checked = Some(Box::new(Checked {
        inputs,
        at: Instant::now(),
        end_bytes: view.end_bytes,
        left,
    }));
    Ok(())
}

/// The survivor of a forced recovery may have purged records whose descriptions never reached it. Until they count as lost, it
/// can neither upload nor read the objects before them.
async fn skip_purged(log: &Log) -> Result<(), Failure> {
    // In this order: only a leader has applied all descriptions.
    let (leads, view) = (log.may_lead(), log.raft_group.view());
    if !leads || !has_gap(log, &view) {
        return Ok(());
    }
    let purged_bytes = view.end_bytes.saturating_sub(log.raft_group.stored_bytes());
    let lost = Lost {
        start_offset: view.upload_from().0,
        end_offset: view.keep_from.offset.0,
        end_bytes: purged_bytes.max(view.tier.uploaded_end_bytes),
    };
    commit(log, Action::SkipLost(lost)).await
}

async fn raise(log: &Log, start: Offset) -> Result<(), Failure> {
    let view = log.raft_group.view();
    let start = start.min(view.tier.uploaded_end);
    if start > local_start(&view) {
        commit(log, Action::LocalStartOffset(start.0)).await?;
    }
    Ok(())
}

/// Lets this replica purge up to the local start, as far as its store has the objects. The marker alone would not tell the store
/// from an old copy of it.
pub(super) async fn release(log: &Arc<Log>) -> Result<(), Failure> {
    let raft_group = &log.raft_group;
    let (start, kept) = (raft_group.releasable(), raft_group.view().keep_from.offset);
    if start <= kept {
        return Ok(());
    }
    let (end, result) = if start <= raft_group.with_state(|it| it.tier().uploaded_end) {
        let mut verified = kept;
        let result = verify(log, &mut verified, start).await;
        (verified, result)
    } else if log.tier().is_verified() && log.tier().confirm_store().await {
        // A full follower has only the marker to go by: the descriptions stand behind the records that it refuses.
        (start, Ok(()))
    } else {
        return Folder::of(log).and(Err(Failure::Unverified));
    };
    if end > kept {
        raft_group.release_before(end);
        log.purge_soon();
    }
    result
}

/// Purges the uploaded records of a leader, so that a new replica need not copy them. After a failure it copies them.
pub(crate) async fn prepare_move(log: &Arc<Log>) {
    let view = log.raft_group.view();
    if view.tier.uploaded_end <= view.trimmed_before {
        return;
    }
    let releasing = async {
        raise(log, view.tier.uploaded_end).await?;
        release(log).await
    };
    if matches!(
        timeout(MOVE_CHECK_TIMEOUT, releasing.boxed()).await,
        Ok(Ok(()))
    ) {
        // Retention repeats a purge that fails or is dropped.
        let _ = timeout(MOVE_PURGE_TIMEOUT, log.raft_group.purge().boxed()).await;
    }
}
