//! Chooses the topics, fixes the offsets to copy, and runs their partitions a few at a time.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    time::Instant,
};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use kelda_proto::{
    DEAD_LETTER_SUFFIX,
    v1::{self, ErrorReason},
};

use super::{
    Run,
    cut::Cut,
    log::{self, Log},
    losses::{self, AcceptTimes},
    partition,
    reuse::Earlier,
    schemas, transactions,
};
use crate::{
    Error,
    access::is_internal,
    format::{
        group::Group,
        manifest::{Encoded, Manifest, Topic},
    },
    restore::is_unfinished,
};

/// Each fills a segment in memory.
const PARTITIONS_AT_ONCE: usize = 8;
/// Each may wait for a leader until its timeout.
const PROBES_AT_ONCE: usize = 64;

/// The offsets of each partition of a topic, unless it is unavailable.
type Ranges = Vec<Option<Range<i64>>>;
type Planned<'a> = (&'a v1::Topic, Ranges, AcceptTimes);

/// Where the copies of the logs end.
#[derive(Clone, Copy)]
pub(super) enum Ends<'a> {
    Of(&'a Cut),
    /// Where they end now. `began`: when the first consumer group was read.
    Now {
        began: Instant,
    },
}

/// The topics that a manifest lacks.
pub(super) struct Skipped {
    /// Those that are being restored, or were deleted after they were listed.
    pub(super) names: Vec<String>,
    /// Whether the cut has any that a backup of the whole cluster lacks.
    pub(super) is_in_cut: bool,
}

/// Adds the topics and their gaps to a manifest that has its consumer groups.
pub(super) async fn copy(
    run: &Run<'_>,
    earlier: &Earlier,
    manifest: &mut Manifest,
    ends: Ends<'_>,
) -> Result<Skipped, Error> {
    let (mut chosen, others) = choose(run, manifest).await?;
    if let Ends::Of(cut) = ends {
        let is_named = |it: &v1::Topic| manifest.selection.contains(&it.name);
        chosen.retain(|it| cut.ranges(it.id).is_some() || is_unfinished(it) || is_named(it));
        let held = chosen.iter().filter(|it| needs_hold(it));
        let held = BTreeSet::from_iter(held.map(|it| it.id));
        cut.keep_only(|id| held.contains(&id));
    }
    let planned = plan(run, &chosen, ends).await?;
    if let Ends::Now { began } = ends {
        manifest.transactions = transactions::since(run.client, began).await;
    }
    let logs = planned
        .iter()
        .flat_map(|(topic, all, _)| (0..).zip(all).map(move |it| (*topic, it)));
    let copying = logs.map(|(topic, (partition, range))| async move {
        let log = Log {
            client: run.client,
            topic,
            partition,
        };
        let copied = Box::pin(partition::copy(run, earlier, log, range.clone())).await;
        if let Ends::Of(cut) = ends {
            cut.release(topic.id, partition);
        }
        Ok::<_, Error>(((topic.id, partition), unless_gone(run, topic, copied)?))
    });
    let copying = stream::iter(copying).buffer_unordered(PARTITIONS_AT_ONCE);
    let mut copied: BTreeMap<_, _> = copying.try_collect().await?;

    let mut skipped = BTreeSet::from_iter(chosen.iter().map(|it| &it.name));
    for (topic, ranges, before) in &planned {
        let all = (0..ranges.len() as i32).map(|it| copied.remove(&(topic.id, it))?);
        let Some((mut partitions, gaps)) = all.collect::<Option<(Vec<_>, Vec<_>)>>() else {
            continue;
        };
        let is_available = ranges.iter().all(Option::is_some);
        let after = before.again(run, topic, &partitions, is_available).await;
        let Some(after) = unless_gone(run, topic, after)? else {
            continue;
        };
        losses::note(run, earlier, topic, [before, &after], &mut partitions);
        // After the records, so that none of them was written with a version that the backup lacks.
        let schema = schemas::copy(run.client, topic, manifest).await;
        let Some(schema) = unless_gone(run, topic, schema)? else {
            continue;
        };
        skipped.remove(&topic.name);
        manifest.gaps.extend(gaps.into_iter().flatten());
        manifest.topics.push(Topic {
            name: topic.name.clone(),
            source: Encoded(v1::Topic {
                // It may have grown since it was listed.
                partition_count: partitions.len() as i32,
                schema: schema.current,
                ..(*topic).clone()
            }),
            schema_versions: schema.versions.into_iter().map(Encoded).collect(),
            partitions,
        });
    }
    manifest.topics.sort_by(|a, b| a.name.cmp(&b.name));
    manifest.gaps.sort();
    let saved = manifest.topics.iter().map(|it| &it.source.0);
    let known = BTreeSet::from_iter(saved.chain(&others).map(|it| it.id));
    let lacks_any = |cut: &Cut| cut.topic_ids().any(|id| !known.contains(&id));
    Ok(Skipped {
        names: skipped.into_iter().cloned().collect(),
        is_in_cut: manifest.selection.is_empty() && matches!(ends, Ends::Of(cut) if lacks_any(cut)),
    })
}

/// The topics that belong in the backup, and the others.
async fn choose(
    run: &Run<'_>,
    manifest: &Manifest,
) -> Result<(Vec<v1::Topic>, Vec<v1::Topic>), Error> {
    for name in &manifest.selection {
        let found = run.client.topics().get(name).await;
        found.map_err(Error::cannot(format!("back up topic {name}")))?;
    }
    let topics = run.client.topics().list("").await;
    let topics = topics.map_err(Error::cannot("list the topics"))?;
    let letters = BTreeSet::from_iter(manifest.groups.iter().map(Group::dead_letter_topic));
    let is_chosen = |it: &v1::Topic| match manifest.selection.as_slice() {
        [] => !is_internal(&it.name, run.mode),
        names => names.contains(&it.name) || letters.contains(&it.name),
    };
    Ok(topics.into_iter().partition(is_chosen))
}

async fn plan<'a>(
    run: &Run<'_>,
    topics: &'a [v1::Topic],
    ends: Ends<'_>,
) -> Result<Vec<Planned<'a>>, Error> {
    let open = topics
        .iter()
        .filter(|it| !is_unfinished(it) || run.options.topics.contains(&it.name));
    // Dead letters refer to records of other topics, so their ends come first.
    let (letters, others): (Vec<_>, Vec<_>) =
        open.partition(|it| it.name.ends_with(DEAD_LETTER_SUFFIX));
    let mut planned = Vec::new();
    for topics in [letters, others] {
        let asking = topics.into_iter().map(|topic| async move {
            let planning = async {
                let ranges = ranges(run, topic, ends).await?;
                let times = AcceptTimes::read(run, topic, ranges.iter().all(Option::is_some));
                Ok((times.await?, ranges))
            };
            (topic, Box::pin(planning).await)
        });
        let mut answers = stream::iter(asking).buffered(PARTITIONS_AT_ONCE);
        while let Some((topic, found)) = answers.next().await {
            if let Some((times, ranges)) = unless_gone(run, topic, found)? {
                let records = ranges.iter().flatten().map(|it| it.end - it.start);
                run.meter.plan(records.sum());
                planned.push((topic, ranges, times));
            }
        }
    }
    // These delete their records soonest, or must wait with that until they are copied.
    planned.sort_by_key(|(topic, ..)| (!log::keeps_until_settled(topic), !needs_hold(topic)));
    Ok(planned)
}

fn needs_hold(topic: &v1::Topic) -> bool {
    // A pass also frees the refused writes of a topic whose size is limited.
    let has_passes =
        |it: v1::TopicConfig| it.compact() || it.key_index() || it.retention_bytes > Some(0);
    log::keeps_until_settled(topic) || topic.config.is_some_and(has_passes)
}

async fn ranges(run: &Run<'_>, topic: &v1::Topic, ends: Ends<'_>) -> Result<Ranges, Error> {
    let now = ranges_now(run, topic).await?;
    let Ends::Of(cut) = ends else { return Ok(now) };
    let Some(then) = cut.ranges(topic.id) else {
        return Ok(now);
    };
    // Records that have aged out while the consumer groups were copied are no gap. Settled ones may be.
    let narrow = |(now, then): (Option<Range<i64>>, Range<i64>)| {
        let aged = now?.start.min(then.end).max(then.start);
        Some(match log::keeps_until_settled(topic) {
            true => then,
            false => aged..then.end,
        })
    };
    Ok(now.into_iter().zip(then).map(narrow).collect())
}

async fn ranges_now(run: &Run<'_>, topic: &v1::Topic) -> Result<Ranges, Error> {
    let range = |it: &v1::PartitionOffset| it.log_start_offset..it.end_offset;
    if let Some(all) = run.unless_skipped(log::bounds(run.client, topic, Vec::new()).await)? {
        return Ok(all.iter().map(range).map(Some).collect());
    }
    // One partition fails the call for all.
    let probing = (0..topic.partition_count).map(|partition| async move {
        let found = run.unless_skipped(log::bounds(run.client, topic, vec![partition]).await)?;
        Ok::<_, Error>(found.and_then(|it| it.first().map(range)))
    });
    stream::iter(probing)
        .buffered(PROBES_AT_ONCE)
        .try_collect()
        .await
}

/// Nothing if the topic was deleted, which must not cost the backup of all others, unless the user has named it.
fn unless_gone<T>(
    run: &Run<'_>,
    topic: &v1::Topic,
    result: Result<T, Error>,
) -> Result<Option<T>, Error> {
    let reason = result.as_ref().err().and_then(Error::reason);
    let is_gone = matches!(
        reason,
        Some(ErrorReason::UnknownTopic | ErrorReason::TopicReplaced | ErrorReason::TopicRestoring)
    );
    if is_gone && !run.options.topics.contains(&topic.name) {
        return Ok(None);
    }
    result.map(Some)
}
