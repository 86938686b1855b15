//! Finds the records that earlier runs of a restore have left out. Such a run may have been killed before it could tell.
//!
//! Only the restored logs know which segments were skipped, and they can be read once their topic is open.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use kelda_client::Code;
use kelda_proto::v1::{ErrorReason, PartitionOffset};

use super::{Restored, Run, TOPICS_AT_ONCE, Target, is_unfinished, partition::skipped_gap};
use crate::{
    Error, Gap, GapCause,
    create::log::{Log, bounds},
    format::{names, segment::Segment},
};

/// Adds the gaps of topics that an earlier run has begun.
pub(super) async fn add_gaps(
    run: &Run<'_>,
    targets: Vec<&Target<'_>>,
    restored: &mut Restored,
) -> Result<(), Error> {
    let finding = targets
        .into_iter()
        .map(|target| async move { Ok::<_, Error>((target, Box::pin(gaps(run, target)).await?)) });
    let mut found = stream::iter(finding).buffered(TOPICS_AT_ONCE);
    while let Some((target, mut gaps)) = found.try_next().await? {
        gaps.retain(|it| !restored.gaps.contains(it));
        if let Some(topic) = restored
            .topics
            .iter_mut()
            .find(|it| it.id == target.topic.id)
        {
            let lost = gaps.iter().filter_map(|it| {
                let log = target
                    .saved
                    .partitions
                    .get(usize::try_from(it.partition).ok()?)?;
                Some(log.records_in(&(it.start_offset..it.end_offset)))
            });
            topic.records -= lost.sum::<i64>();
        }
        restored.gaps.extend(gaps);
    }
    Ok(())
}

async fn gaps(run: &Run<'_>, target: &Target<'_>) -> Result<Vec<Gap>, Error> {
    let Target { saved, topic } = target;
    let logs = bounds(run.client, topic, Vec::new()).await?;
    let mut gaps = Vec::new();
    // This run has filled the others, and told which of their records the backup lacks.
    if !is_unfinished(topic) {
        let end_of = |number| Some(logs.iter().find(|it| it.partition == number)?.end_offset);
        for gap in run.gaps_of(saved, end_of) {
            if gap.cause == GapCause::Compacted || !is_written_over(run, target, &gap).await {
                gaps.push(gap);
            }
        }
    }
    for (whole, log) in saved.partitions.iter().zip(&logs) {
        for segment in &whole.segments {
            if is_skipped(run, target, log, *segment).await? {
                gaps.push(skipped_gap(&saved.name, log.partition, whole, segment));
            }
        }
    }
    Ok(gaps)
}

/// Whether the log was cut before a gap of the backup, and has new records there by now. In doubt the gap counts.
async fn is_written_over(run: &Run<'_>, target: &Target<'_>, gap: &Gap) -> bool {
    let number = usize::try_from(gap.partition).ok();
    let whole = number.and_then(|it| target.saved.partitions.get(it));
    if run.options.until_ms.is_none() || whole.is_none_or(|it| it.end_offset <= gap.start_offset) {
        return false;
    }
    let log = Log {
        client: run.client,
        topic: &target.topic,
        partition: gap.partition,
    };
    let fetched = log.fetch(gap.start_offset, 1).await;
    fetched.is_ok_and(|it| it.gap.is_none())
}

/// A run skips the rest of a segment, so its last record tells.
async fn is_skipped(
    run: &Run<'_>,
    target: &Target<'_>,
    log: &PartitionOffset,
    segment: Segment,
) -> Result<bool, Error> {
    let (partition, last) = (log.partition, segment.end_offset - 1);
    if !(log.log_start_offset..log.end_offset).contains(&last) {
        return Ok(false);
    }
    let log = Log {
        client: run.client,
        topic: &target.topic,
        partition,
    };
    match log.fetch(last, 1).await {
        Ok(fetched) => Ok(fetched.gap.is_some()),
        Err(error) if error.reason() == Some(ErrorReason::OffsetOutOfRange) => Ok(false),
        // For a caller who may not consume the topic, the objects that are damaged now stand for those that were.
        Err(Error::Cluster { cause, .. }) if cause.code() == Code::PermissionDenied => {
            let folder = names::partition(&target.saved.source.0, partition);
            let object = names::segment(&folder, &segment);
            match run.store.segment(&object, segment).await {
                Err(Error::Damaged { .. }) => Ok(true),
                read => read.map(|_| false),
            }
        }
        Err(error) => Err(error),
    }
}
