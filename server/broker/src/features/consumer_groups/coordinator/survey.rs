//! Measures the consumer groups that this node coordinates, for its metrics. It does so only after a scrape.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::{FutureExt as _, StreamExt as _, stream};
use kelda_consensus::TableGroup;
use kelda_machine::{
    consumer_group::{Outline, PartitionId},
    table,
    topic_config::Effective,
};
use kelda_proto::{GROUPS_TOPIC, internal::v1::read_request::Question, v1::GroupPosition};
use kelda_telemetry::{GroupState, Lag};
use kelda_types::{PartitionNumber, lock::Locked as _};
use tokio::time::{Instant, sleep};

use super::{Coordinator, Tenure, context::CoordinatorContext, describe::LAG_TIMEOUT, stalls};
use crate::{
    ConsumerGroups,
    consumer_groups::dead_letters::topic_name,
    directory::lookup::TopicLookup,
    read::lag::{Logs, Source},
};

/// Shortest pause between two surveys. After a long one, the pause is as long as that.
const PAUSE_MIN: Duration = Duration::from_secs(2);
/// A search for stalls covers all consumer groups, so it is followed by a pause of this for each.
const STALLS_PAUSE_PER_GROUP: Duration = Duration::from_millis(5);
const STALLS_PAUSE_MAX: Duration = Duration::from_secs(60);
/// Consumer groups whose partitions are asked at a time.
const GROUPS_AT_ONCE: usize = 8;

/// See the module.
pub(crate) async fn run(context: Arc<CoordinatorContext>, lookup: Arc<TopicLookup>) {
    let metrics = &context.metrics;
    metrics.instruments().observe_gauge(
        "kelda.coordinator.limit_bytes",
        "Largest size of the consumer groups in a partition of __groups, in bytes.",
        || Some(table::BYTES_MAX as i64),
    );
    let mut next_search = Instant::now();
    loop {
        metrics.consumer_groups().scraped().await;
        let started = Instant::now();
        survey(&context, &lookup).boxed().await;
        if started >= next_search {
            let stalled = stalls::find(&context, &lookup).boxed().await;
            metrics.consumer_groups().set_stalls(&stalled);
            next_search = started + stalls_pause(&lookup);
        }
        sleep(started.elapsed().max(PAUSE_MIN)).await;
    }
}

fn stalls_pause(lookup: &TopicLookup) -> Duration {
    let tenures = tenures(lookup).into_iter();
    let groups: usize = tenures
        .map(|(_, it)| it.table.table().groups("", "").count())
        .sum();
    let pause = STALLS_PAUSE_PER_GROUP.saturating_mul(groups.try_into().unwrap_or(u32::MAX));
    pause.min(STALLS_PAUSE_MAX)
}

async fn survey(context: &Arc<CoordinatorContext>, lookup: &TopicLookup) {
    let (metrics, tenures) = (context.metrics.consumer_groups(), tenures(lookup));
    metrics.set_table_bytes(
        tenures
            .iter()
            .map(|(number, it)| (*number, it.table.table().bytes()))
            .collect(),
    );
    let tenure_of = |name: &str| {
        tenures
            .iter()
            .map(|it| &it.1)
            .find(|it| it.table.table().rows(name).is_some())
            .cloned()
    };
    for name in metrics.named() {
        if tenure_of(&name).is_none() {
            metrics.forget(&name);
        }
    }
    for (_, tenure) in &tenures {
        metrics.name(tenure.table.table().groups("", "").map(|it| it.0));
    }
    let named: Vec<_> = metrics
        .named()
        .into_iter()
        .filter_map(|name| Some((tenure_of(&name)?, name)))
        .collect();
    let measuring =
        stream::iter(named).for_each_concurrent(GROUPS_AT_ONCE, |(tenure, name)| async move {
            metrics.set_state(&name, measure(context, &tenure, &name).await);
        });
    measuring.await;
}

/// The partitions of `__groups` that this node coordinates, each with its term and its table.
pub(crate) fn coordinated_tables(lookup: &TopicLookup) -> Vec<(PartitionNumber, u64, TableGroup)> {
    let held = tenures(lookup).into_iter();
    held.map(|(number, it)| (number, it.term, it.table.clone()))
        .collect()
}

impl ConsumerGroups {
    /// Asks logs about these positions as a survey does.
    pub(crate) async fn ask_logs(
        &self,
        positions: Vec<(PartitionId, GroupPosition)>,
        wait_max: Duration,
    ) -> Logs {
        self.coordinators
            .reader
            .ask_logs(Source::QuietReplica, positions, wait_max)
            .await
    }
}

/// Those that this node holds.
pub(super) fn tenures(lookup: &TopicLookup) -> Vec<(PartitionNumber, Arc<Tenure>)> {
    let directory = lookup.directory();
    let slots = directory
        .topic(GROUPS_TOPIC)
        .map(|it| it.slots())
        .unwrap_or_default();
    let held = slots.iter().flatten().filter_map(|partition| {
        let tenure = partition
            .machine::<Coordinator>()?
            .tenure
            .borrow()
            .clone()?;
        tenure.is_held().then_some((partition.number, tenure))
    });
    held.collect()
}

async fn measure(
    context: &Arc<CoordinatorContext>,
    tenure: &Arc<Tenure>,
    name: &str,
) -> Option<GroupState> {
    let (wall_ms, catalog) = (context.wall_ms(), context.catalog.view());
    let outline = Outline::of(tenure.table.table().rows(name)?, wall_ms, &catalog).ok()?;
    let (members, positions, logs) = inspect(context, tenure, name, &outline).await?;
    let needed = needed_bytes(context, &outline, &logs).boxed().await;
    let lag = positions
        .iter()
        .try_fold(Lag::default(), |lag, (id, position)| {
            let config = Effective::of(&catalog.topic(&position.topic)?.config);
            Some(Lag {
                records: lag.records.saturating_add(position.lag_records),
                oldest_ms: lag.oldest_ms.max(position.lag_ms?),
                retention_used: lag.retention_used.max(retention_used(
                    position,
                    *needed.get(id)?,
                    &config,
                )),
            })
        });
    Some(GroupState {
        members,
        paused: outline.paused(),
        lag,
        dead_letters: waiting_dead_letters(context, name, &outline).await,
    })
}

/// The number of members, the positions with their lag, and the logs. An idle consumer group is not loaded for that.
async fn inspect(
    context: &Arc<CoordinatorContext>,
    tenure: &Arc<Tenure>,
    name: &str,
    outline: &Outline,
) -> Option<(i32, Vec<(PartitionId, GroupPosition)>, Logs)> {
    let runs = tenure.running.locked().contains_key(name);
    if !runs && !outline.must_run() {
        let mut positions: Vec<_> = outline.positions().collect();
        let asked = Vec::from_iter(
            positions
                .iter()
                .map(|(id, _)| (*id, outline.unread_position(*id))),
        );
        let logs = context
            .reader
            .ask_logs(Source::QuietReplica, asked, LAG_TIMEOUT)
            .await;
        let has_lost = |(id, needed): (PartitionId, Option<i64>)| {
            logs.get(&id)
                .is_some_and(|log| log.log_start_offset > needed.unwrap_or(0))
        };
        if !outline.needed().any(has_lost) {
            for (id, position) in &mut positions {
                let unread = outline
                    .is_queue()
                    .then(|| outline.unread_position(*id).offset);
                context.reader.fit_lag(position, logs.get(id), unread);
            }
            return Some((0, positions, logs));
        }
    }
    let running = tenure.run(context, name, false).ok()?;
    let logs = running
        .when_loaded(|| running.observe_logs(Source::QuietReplica).map(Ok))
        .await
        .ok()?;
    running.with_state(|state, _| {
        let group = &state.group;
        let positions = group
            .partitions()
            .map(|(id, _)| (id, running.position(group, id, &logs)))
            .collect();
        group
            .exists()
            .then(|| (group.summary().member_count, positions, logs))
    })
}

/// The bytes that a consumer group needs of each log. Only a log with holes is asked: in others, records count as equally large.
async fn needed_bytes(
    context: &CoordinatorContext,
    outline: &Outline,
    logs: &Logs,
) -> BTreeMap<PartitionId, f64> {
    let (catalog, mut bytes, mut asked) = (context.catalog.view(), BTreeMap::new(), Vec::new());
    for (id, needed) in outline.needed() {
        let Some(log) = logs.get(&id) else { continue };
        let offset = needed.unwrap_or(0).max(log.log_start_offset);
        let share = (log.end_offset - offset).max(0) as f64
            / (log.end_offset - log.log_start_offset).max(1) as f64;
        bytes.insert(id, share * log.size_bytes as f64);
        let position = outline.unread_position(id);
        let config = catalog
            .topic(&position.topic)
            .map(|it| Effective::of(&it.config));
        if config.is_some_and(|it| {
            it.retention_bytes.is_some() && (it.compact || log.compacted_offset > 0)
        }) {
            asked.push((id, GroupPosition { offset, ..position }));
        }
    }
    let sizes = context
        .reader
        .ask_at(
            Source::QuietReplica,
            asked,
            Question::SizeOffset,
            LAG_TIMEOUT,
        )
        .await;
    bytes.extend(sizes.iter().map(|(id, it)| (*id, it.size_bytes as f64)));
    bytes
}

/// The part of its topic's retention that the oldest unprocessed record has used, by age or by size.
fn retention_used(position: &GroupPosition, needed_bytes: f64, config: &Effective) -> f64 {
    let retention_ms = config.retention_ms.filter(|_| !config.keep_until_settled);
    let by_age = retention_ms.map_or(0.0, |it| position.lag_ms() as f64 / it as f64);
    let by_size = config
        .retention_bytes
        .map_or(0.0, |it| needed_bytes / it as f64);
    by_age.max(by_size)
}

async fn waiting_dead_letters(
    context: &CoordinatorContext,
    name: &str,
    outline: &Outline,
) -> Option<i64> {
    let topic = topic_name(name);
    let id = context
        .catalog
        .view()
        .topic(&topic)
        .map(|it| PartitionId::new(it.id.0, 0));
    let Some(id) = id.filter(|_| outline.is_queue()) else {
        return Some(0);
    };
    let asked = vec![(
        id,
        GroupPosition {
            topic,
            ..GroupPosition::default()
        },
    )];
    let logs = context
        .reader
        .ask_logs(Source::QuietReplica, asked, LAG_TIMEOUT)
        .await;
    let log = logs.get(&id)?;
    Some(outline.waiting_dead_letters(id, log.log_start_offset..log.end_offset))
}
