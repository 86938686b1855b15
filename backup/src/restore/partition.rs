//! Reads the segments of one partition that the cluster lacks, a little ahead of sending them.

use futures::{StreamExt as _, stream};
use kelda_proto::DEAD_LETTER_SUFFIX;

use super::{Run, Target, send::Sender};
use crate::{
    Error, Gap, GapCause,
    format::{manifest::Partition, names, segment::Segment},
    task,
};

const SEGMENTS_AT_ONCE: usize = 3;

/// A restored log.
pub(super) struct Filled {
    pub(super) end_offset: i64,
    pub(super) records: i64,
    /// The records of damaged segments.
    pub(super) skipped: Vec<Gap>,
}

pub(super) async fn fill(
    run: &Run<'_>,
    target: &Target<'_>,
    number: i32,
    log: &Partition,
) -> Result<Filled, Error> {
    let name = &target.saved.name;
    // A record that died after the time would otherwise be neither unsettled nor a dead letter.
    let is_cut = !name.ends_with(DEAD_LETTER_SUFFIX) || run.options.topic.as_ref() == Some(name);
    let until_ms = run.options.until_ms.filter(|_| is_cut).unwrap_or(i64::MAX);

    let mut sender = Sender::resume(run, &target.topic, number, log.log_start_offset).await?;
    let is_done = |it: &Segment| it.end_offset <= sender.next_offset();
    let done = log.segments.partition_point(is_done);
    let folder = names::partition(&target.saved.source.0, number);
    let reading = log.segments[done..].iter().map(|&segment| {
        let (store, object) = (run.store.clone(), names::segment(&folder, &segment));
        task::spawn(async move { (segment, store.segment(&object, segment).await) })
    });
    let mut segments = stream::iter(reading).buffered(SEGMENTS_AT_ONCE);
    let mut skipped = Vec::new();
    'log: {
        while let Some((segment, batches)) = segments.next().await {
            if run.options.skips_damaged && matches!(batches, Err(Error::Damaged { .. })) {
                skipped.push(skipped_gap(name, number, log, &segment));
                continue;
            }
            let batches = batches?;
            sender.lose_until(segment.start_offset).await?;
            for batch in batches {
                if batch.append_time_ms > until_ms {
                    break 'log;
                }
                sender.push(batch).await?;
            }
        }
        sender.lose_until(log.end_offset).await?;
    }
    let end_offset = sender.finish().await?;
    run.meter.plan(end_offset - log.end_offset);
    let lost: i64 = skipped
        .iter()
        .map(|it| it.end_offset - it.start_offset)
        .sum();
    Ok(Filled {
        end_offset,
        records: log.records_before(end_offset) - lost,
        skipped,
    })
}

/// The records of a damaged segment.
pub(super) fn skipped_gap(topic: &str, number: i32, log: &Partition, segment: &Segment) -> Gap {
    Gap {
        topic: topic.to_owned(),
        partition: number,
        start_offset: segment.start_offset.max(log.log_start_offset),
        end_offset: segment.end_offset,
        cause: GapCause::Damaged,
    }
}
