//! Reads the segments of one partition that the cluster lacks, a little ahead of sending them.

use futures::{StreamExt as _, stream};
use kelda_proto::{DEAD_LETTER_SUFFIX, batch::sparse, v1::StoredBatch};

use super::{
    Run, Target,
    ages::{Ages, Counter},
    send::Sender,
};
use crate::{
    Damage, Error, Gap, GapCause, Store,
    format::{
        manifest::Partition,
        names,
        segment::{self, Segment},
    },
    task,
};

const SEGMENTS_AT_ONCE: usize = 3;

/// A restored log.
pub(super) struct Filled {
    pub(super) end_offset: i64,
    pub(super) records: i64,
    /// The records of damaged segments.
    pub(super) skipped: Vec<Gap>,
    pub(super) ages: Ages,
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

    let mut sender = Sender::resume(run, &target.topic, number, log).await?;
    let is_done = |it: &Segment| it.end_offset <= sender.next_offset();
    let (done, left) = log.segments.split_at(log.segments.partition_point(is_done));
    let visible = log.log_start_offset..log.end_offset;
    let mut records = done.iter().map(|it| it.records_in(&visible)).sum();
    let folder = names::partition(&target.saved.source.0, number);
    let compacted_offset = log.compacted_offset();
    let mut counter = Counter::new(&target.topic, log.log_start_offset);
    // The keys of an earlier run count too. The cluster has them, so a segment that cannot be read now is no error.
    for &segment in if counter.has_keys() { done } else { &[] } {
        let batches = run
            .store
            .segment(&names::segment(&folder, &segment), segment)
            .await;
        counter = count(counter, batches.unwrap_or_default()).await.0;
    }
    let reading = left.iter().map(|&segment| {
        let (store, object) = (run.store.clone(), names::segment(&folder, &segment));
        let is_base = segment.end_offset <= compacted_offset;
        task::spawn(async move {
            (
                segment,
                read(&store, &object, segment, is_base, until_ms).await,
            )
        })
    });
    let mut segments = stream::iter(reading).buffered(SEGMENTS_AT_ONCE);
    let mut skipped = Vec::new();
    'log: {
        while let Some((segment, batches)) = segments.next().await {
            if run.options.skips_damaged && matches!(batches, Err(Error::Damaged { .. })) {
                skipped.push(skipped_gap(name, number, log, &segment));
                continue;
            }
            let counted;
            (counter, counted) = count(counter, batches?).await;
            sender.lose_until(segment.start_offset).await?;
            for batch in counted {
                records += records_from(&batch, log.log_start_offset);
                sender.push(batch).await?;
            }
            if sender.next_offset() < segment.end_offset {
                break 'log;
            }
        }
        sender.lose_until(log.end_offset).await?;
    }
    let end_offset = sender.finish().await?;
    run.meter.plan(end_offset - log.end_offset);
    Ok(Filled {
        end_offset,
        records,
        skipped,
        ages: counter.finish(),
    })
}

async fn count(mut counter: Counter, batches: Vec<StoredBatch>) -> (Counter, Vec<StoredBatch>) {
    task::blocking(move || {
        counter.count(&batches);
        (counter, batches)
    })
    .await
}

/// The batches of a segment up to its first record that was appended after the time. Those of the base are all sparse.
async fn read(
    store: &Store,
    object: &str,
    segment: Segment,
    is_base: bool,
    until_ms: i64,
) -> Result<Vec<StoredBatch>, Error> {
    let mut batches = store.segment(object, segment).await?;
    let late = batches
        .iter()
        .find(|it| segment::append_time_ms(it) > until_ms);
    let late = late.and_then(|it| sparse::places(it).find(|(_, time_ms)| *time_ms > until_ms));
    let end = late.map_or(segment.end_offset, |(offset, _)| offset);
    batches.retain(|it| it.base_offset < end);
    if !is_base || (segment.sparse.is_some() && late.is_none()) {
        return Ok(batches);
    }
    let packed = task::blocking(move || sparse::repack(&batches, &(0..end))).await;
    packed.map_err(|_| Damage::Malformed.of(object))
}

fn records_from(batch: &StoredBatch, start: i64) -> i64 {
    let trimmed = sparse::places(batch).take_while(|(offset, _)| *offset < start);
    let count = batch.batch.as_ref().map_or(0, |it| it.record_count);
    i64::from(count) - trimmed.count() as i64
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
