//! Compares the committed objects of a partition with a listing of the store, for an operator and for the scrub.

use std::{collections::BTreeMap, ops::Range, time::Duration};

use futures::FutureExt as _;
use kelda_machine::partition::{Partition, tier::Found};
use kelda_proto::{
    internal::v1::TierObject,
    v1::{MissingRecords, VerifyTierResponse},
};
use kelda_types::Offset;
use tokio::time::{sleep, timeout};

use super::{
    objects::{Failure, Folder},
    verify::upload_again,
};
use crate::{
    Error,
    contract::offset,
    log::Log,
    tier::{TierState, listing::Listing},
};

/// A store bills each request. So a node takes so many calls at a time, and each begins with a pause.
pub(in crate::tier) const CALLS_AT_ONCE: usize = 4;
const CALL_PAUSE: Duration = Duration::from_millis(100);
const TURN_WAIT_MAX: Duration = Duration::from_secs(10);

/// One [`compare`], in the turn of its caller.
pub(crate) async fn for_caller(log: &Log, from: Offset) -> Result<VerifyTierResponse, Error> {
    let turn = timeout(TURN_WAIT_MAX, log.tier().comparing.acquire()).await;
    let _turn = turn.map_err(|_| Error::Overloaded {
        limit: "verifications of the tier",
    })?;
    sleep(CALL_PAUSE).await;
    compare(log, from).boxed().await
}

/// Compares all objects, if this node leads the partition.
pub(crate) async fn scrub(log: &Log) {
    let mut next = Some(0);
    while let Some(from) = next
        && log.may_lead()
        // Each partition would wait for the timeout of the store.
        && matches!(log.tier().status().state, TierState::Ok | TierState::Copy)
    {
        let compared = compare(log, offset(from)).boxed().await;
        next = compared.ok().and_then(|it| it.next_offset);
    }
}

/// The first records whose object the last comparison has missed.
pub(in crate::tier) fn missed(log: &Log) -> Option<Range<i64>> {
    let missed = log.uploads().missed;
    missed.map(|it| it.start_offset..it.end_offset)
}

/// Compares the segments of one page, or all that no page has. It ends early after an upload.
async fn compare(log: &Log, from: Offset) -> Result<VerifyTierResponse, Error> {
    let log_start = log.raft_group.with_state(Partition::log_start);
    let mut found = match find_missing(log, from.max(log_start)).await {
        Ok(found) => found,
        Err(Failure::Log(error)) => return Err(error),
        Err(error) => {
            tracing::warn!(topic = log.topic, partition = log.number.0, %error, "cannot verify the objects");
            let (topic, partition) = (log.topic.clone(), log.number);
            return Err(Error::TierUnavailable { topic, partition });
        }
    };
    found.is_moving = log.tier().may_be_moving();
    for it in found.missing.iter().filter(|_| !found.is_moving) {
        log.raft_group.group().metrics().tier().damaged();
        tracing::error!(
            topic = log.topic,
            partition = log.number.0,
            from_offset = it.start_offset,
            to_offset = it.end_offset,
            "the store lacks the objects of these records"
        );
    }
    let compared = i64::from(from)..found.next_offset.unwrap_or(i64::MAX);
    let missed = &mut log.uploads().missed;
    missed.take_if(|it| compared.contains(&it.start_offset));
    *missed = missed.or(found.missing.first().copied().filter(|_| !found.is_moving));
    Ok(found)
}

async fn find_missing(log: &Log, from: Offset) -> Result<VerifyTierResponse, Failure> {
    let mut found = VerifyTierResponse::default();
    if log.raft_group.tier_object_from(from).is_none() {
        return Ok(found);
    }
    let (folder, mut missing, mut end) = (Folder::of(log)?, Vec::new(), from.0);
    let segments = match folder.segments_after(log, from).await {
        Err(Failure::Missing { offsets, .. }) => {
            end = offsets.end;
            missing.push(offsets);
            Vec::new()
        }
        segments => segments?,
    };
    let sizes = sizes(log, &folder, &segments).await?;
    for segment in segments {
        end = segment.end_offset;
        if sizes.get(&Found::from(&segment)) == Some(&segment.bytes) {
            found.segment_count += 1;
            continue;
        }
        match upload_again(log, segment).boxed().await {
            Err(Failure::Missing { .. }) => missing.push(segment.start_offset..end),
            Err(failure) => return Err(failure),
            Ok(()) => {
                (found.segment_count, found.repaired_count) = (found.segment_count + 1, 1);
                break;
            }
        }
    }
    found.missing = confirm(log, missing).await?;
    let next = log.raft_group.tier_object_from(Offset(end));
    found.next_offset = next.map(|_| end.cast_signed());
    Ok(found)
}

/// The sizes of the objects that the store has among these segments.
async fn sizes(
    log: &Log,
    folder: &Folder,
    segments: &[TierObject],
) -> Result<BTreeMap<Found, u64>, Failure> {
    let mut sizes = BTreeMap::new();
    let Some((first, last)) = segments.first().zip(segments.last()) else {
        return Ok(sizes);
    };
    let mut listing = Listing::new(log.tier(), &folder.name, first.start_offset);
    while let Some(objects) = listing.next().await? {
        for (found, listed) in objects {
            if found.start_offset > last.start_offset {
                return Ok(sizes);
            }
            sizes.insert(found, listed.bytes);
        }
    }
    Ok(sizes)
}

/// Rules out a wrong store and a trim, and joins neighbours.
async fn confirm(log: &Log, missing: Vec<Range<u64>>) -> Result<Vec<MissingRecords>, Failure> {
    if !missing.is_empty() && !log.tier().confirm_store().await {
        return Err(Failure::Unverified);
    }
    if !missing.is_empty() && !log.raft_group.group().confirm_lead().await {
        let (leader, address) = (None, None);
        return Err(Error::NotLeader { leader, address }.into());
    }
    let log_start = log.raft_group.with_state(Partition::log_start).0;
    let runs = missing.chunk_by(|a, b| a.end == b.start);
    let joined = runs.map(|run| MissingRecords {
        start_offset: run[0].start.max(log_start).cast_signed(),
        end_offset: run[run.len() - 1].end.cast_signed(),
    });
    Ok(joined
        .filter(|it| it.start_offset < it.end_offset)
        .collect())
}
