//! Checks each object whose records a replica is about to purge, and uploads a missing one again.

use futures::{FutureExt as _, StreamExt as _, stream};
use kelda_proto::internal::v1::TierObject;
use kelda_types::Offset;

use super::{
    cut::Cut,
    objects::{Failure, Folder},
};
use crate::log::Log;

/// Segments of a partition that are checked at a time.
const CHECKS_AT_ONCE: usize = 16;

/// Raises `verified` to `end`, as far as this node's store has the objects. No check counts for a later purge.
pub(super) async fn verify(log: &Log, verified: &mut Offset, end: Offset) -> Result<(), Failure> {
    let folder = Folder::of(log)?;
    // The offsets between objects were lost before their upload.
    let is_covered = |it: TierObject| it.start_offset < end.0;
    while *verified < end
        && log
            .raft_group
            .tier_object_from(*verified)
            .is_some_and(is_covered)
    {
        let segments = folder.segments_after(log, *verified).await?;
        let reached = segments
            .last()
            .map_or(*verified, |it| Offset(it.end_offset));
        let checks = segments
            .into_iter()
            .filter(|it| is_covered(*it))
            .map(|segment| {
                let folder = folder.clone();
                async move { (segment, folder.spawn(|it| it.check(segment)).await) }.boxed()
            });
        let mut checks = stream::iter(Vec::from_iter(checks)).buffered(CHECKS_AT_ONCE);
        while let Some((segment, checked)) = checks.next().await {
            match checked? {
                // The leader may have deleted it for a trim that this replica applies in a moment.
                Err(Failure::Missing { .. }) if has_missed_before(log) => {
                    upload_again(log, segment).boxed().await?;
                }
                checked => checked?,
            }
            *verified = end.min(Offset(segment.end_offset));
        }
        *verified = end.min(reached);
    }
    *verified = end;
    log.uploads().has_missed = false;
    Ok(())
}

fn has_missed_before(log: &Log) -> bool {
    std::mem::replace(&mut log.uploads().has_missed, true)
}

/// Any replica may do so, since the same batches make the same object. So the description stays as it is.
pub(super) async fn upload_again(log: &Log, segment: TierObject) -> Result<(), Failure> {
    let (start, end) = (Offset(segment.start_offset), Offset(segment.end_offset));
    let missing = Folder::of(log)?.missing(&segment);
    if start < log.raft_group.view().keep_from.offset {
        return Err(missing);
    }
    let _turn = log.tier().repairing.lock().await;
    if !log.tier().confirm_store().await {
        return Err(Failure::Unverified);
    }
    let folder = Folder::for_put(log).await?;
    let cut = Cut::read(log, start..end, usize::MAX).await?;
    let (made, bytes) = cut.encode(segment.generation)?;
    if (made.end_offset, made.crc32c, made.bytes) != (end.0, segment.crc32c, segment.bytes) {
        return Err(missing);
    }
    let put = folder.spawn(|it| it.put(segment, bytes)).await;
    // A trim may have overtaken the put.
    log.uploads().has_abandoned_puts = true;
    put??;
    tracing::warn!(topic = log.topic, partition = log.number.0, from_offset = %start, to_offset = %end, "uploaded an object again that the store of this node lacked");
    Ok(())
}
