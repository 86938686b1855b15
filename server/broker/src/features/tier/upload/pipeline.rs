//! The uploads of one partition. The leader cuts segments in order, puts several at a time, and commits them in order. After a
//! failure it drops the later ones, so no segment is committed beyond a gap.

use std::time::Duration;

use futures::{
    FutureExt as _,
    future::{BoxFuture, ready, try_join},
};
use kelda_machine::partition::{
    Partition,
    tier::{OBJECTS_MAX, page_of},
};
use kelda_proto::internal::v1::tier_command::{Action, Lost};
use kelda_tier::page;
use kelda_types::Offset;
use tokio::{
    sync::{OwnedSemaphorePermit, mpsc},
    time::sleep,
};

use super::{
    cut::Cut,
    objects::{Failure, Folder, commit},
    pace::Budget,
};
use crate::log::Log;

/// Segments of a partition that are under way behind the oldest one.
const SEGMENTS_AHEAD: usize = 7;
/// The state describes the segments on the disk itself, up to as many as fill so many pages.
const LOCAL_PAGES_MAX: usize = 16;
/// Pause between two looks at a segment that fills. To watch the log would wake this thread for each append.
const FILL_INTERVAL: Duration = Duration::from_millis(50);

/// The end of a cut, and its command once that may be committed.
type Step = (Offset, BoxFuture<'static, Result<Action, Failure>>);

/// Uploads all full segments, and all records before `until`.
pub(super) async fn upload(log: &Log, budget: &Budget, until: Offset) -> Result<(), Failure> {
    let segment_bytes = log.tier().config().ok_or(Failure::NoStore)?.segment_bytes;
    // A restore may have added compacted records after the topic became tiered.
    if let Some(base) = log.raft_group.compaction().base {
        return Err(Failure::Compacted(base.end_offset));
    }
    let paged = add_pages(log, budget).boxed().await;
    paged.inspect_err(|_| note_abandoned_puts(log))?;
    let (sender, mut steps) = mpsc::channel::<Step>(SEGMENTS_AHEAD);
    // If it fails, the segments that are under way are still committed.
    let cutting = cut_all(log, budget, segment_bytes, until, sender).map(Ok);
    let committing = async {
        while let Some((end, step)) = steps.recv().await {
            let action = step.await?;
            commit(log, action).await?;
            if log.raft_group.with_state(Partition::upload_from) < end {
                return Err(Failure::Overtaken);
            }
            add_pages(log, budget).await?;
            log.uploads().uploading.forget_failures();
        }
        Ok(())
    };
    let ended = try_join(cutting.boxed(), committing.boxed()).await;
    ended.inspect_err(|_| note_abandoned_puts(log))?.0
}

fn note_abandoned_puts(log: &Log) {
    log.raise_abandoned_end();
    log.uploads().has_abandoned_puts = true;
}

async fn cut_all(
    log: &Log,
    budget: &Budget,
    segment_bytes: usize,
    until: Offset,
    steps: mpsc::Sender<Step>,
) -> Result<(), Failure> {
    let view = log.raft_group.view();
    let mut next = view.upload_from();
    let mut next_bytes = view.end_bytes.saturating_sub(log.pending_bytes());
    while let Ok(slot) = steps.reserve().await {
        let view = log.raft_group.view();
        let bytes = view.end_bytes.saturating_sub(next_bytes);
        if next >= view.end || next >= until && bytes < segment_bytes as u64 {
            if next <= view.upload_from() {
                break;
            }
            // The next segment may fill while the earlier ones are under way.
            sleep(FILL_INTERVAL).await;
            continue;
        }
        if log.raft_group.with_state(|it| it.tier_objects().len()) >= OBJECTS_MAX {
            return Err(Failure::TooManyObjects);
        }
        let bytes = bytes.min(segment_bytes as u64);
        let is_due = || log.may_lead() && log.uploads().is_due();
        budget.rate.take(log.topic_id, bytes, is_due).await;
        let permit = budget.take(bytes).await;
        // The wait may have been long.
        next = next.max(log.raft_group.view().upload_from());
        if !is_due() || next >= view.end {
            break;
        }
        let folder = Folder::for_put(log).await?;
        let cut = Cut::read(log, next..view.end, segment_bytes).await?;
        (next, next_bytes) = (cut.last.end_offset(), cut.last.end_bytes);
        let step = if cut.is_lost() {
            let lost = Lost {
                start_offset: cut.start.0,
                end_offset: next.0,
                end_bytes: next_bytes,
            };
            ready(Ok(Action::SkipLost(lost))).boxed()
        } else {
            let pause = log.uploads().uploading.pause();
            let task = folder.spawn(|folder| put(folder, cut, permit, pause));
            async move { task.await? }.boxed()
        };
        slot.send((next, step));
    }
    Ok(())
}

async fn put(
    folder: Folder,
    cut: Cut,
    _permit: OwnedSemaphorePermit,
    pause: Duration,
) -> Result<Action, Failure> {
    let (segment, bytes) = cut.encode(folder.generation)?;
    let result = folder.put(segment, bytes).await;
    if result.is_err() {
        // It keeps its permit. Otherwise a store that refuses at once would have thousands of partitions read their logs without rest.
        sleep(pause).await;
    }
    result.map(|()| Action::AddSegment(segment))
}

fn page_segments(log: &Log) -> usize {
    log.tier()
        .config()
        .map_or(usize::MAX, |it| it.page_segments)
}

/// A page waits until its records have left the disk, since no replica could check or upload their segments after its loss.
pub(super) fn is_page_due(log: &Log) -> bool {
    let (count, kept) = (page_segments(log), log.raft_group.view().keep_from.offset);
    log.raft_group.with_state(|state| {
        let segments = state.unpaged_segments();
        let cold = segments.partition_point(|it| it.end_offset <= kept.0);
        cold >= count || segments.len() / LOCAL_PAGES_MAX >= count
    })
}

/// Replaces the oldest descriptions by pages, so that the state stays small.
async fn add_pages(log: &Log, budget: &Budget) -> Result<(), Failure> {
    let count = page_segments(log);
    while is_page_due(log) {
        let permit = budget.take(0).await;
        let folder = Folder::for_put(log).await?;
        let oldest = log
            .raft_group
            .with_state(|it| Some(it.unpaged_segments().get(..count)?.to_vec()));
        let Some(segments) = oldest else { break };
        let (crc32c, bytes) = page::encode(&segments);
        let page = page_of(&segments, folder.generation, crc32c, bytes.len() as u64);
        let page = page.ok_or(Failure::Overtaken)?;
        folder.spawn(|it| it.put(page, bytes)).await??;
        drop(permit);
        commit(log, Action::AddPage(page)).await?;
        if log
            .raft_group
            .with_state(|it| it.unpaged_segments().starts_with(&segments))
        {
            return Err(Failure::Overtaken);
        }
    }
    Ok(())
}
