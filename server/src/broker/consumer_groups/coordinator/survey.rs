//! Measures the consumer groups that this node coordinates, for its metrics. It does so only after a scrape.

use std::{sync::Arc, time::Duration};

use futures::{FutureExt as _, StreamExt as _, stream};
use kelda_proto::{GROUPS_TOPIC, v1::GroupPosition};
use tokio::time::{Instant, sleep};

use super::{
    Coordinator, Running, Tenure, context::CoordinatorContext, driver::load,
    operations::LAG_TIMEOUT,
};
use crate::{
    broker::{directory::lookup::TopicLookup, read::lag::Source},
    machine::{
        consumer_group::{ConsumerGroup, Now, PartitionId, TableCapacity},
        table,
    },
    telemetry::{GroupState, Lag},
    types::{PartitionNumber, lock::Locked as _},
};

/// Shortest pause between two surveys. After a long one, the pause is as long as that.
const PAUSE_MIN: Duration = Duration::from_secs(2);
/// Consumer groups whose partitions are asked at a time.
const GROUPS_AT_ONCE: usize = 8;

/// What a consumer group knows itself.
type Seen = (GroupState, Vec<(PartitionId, GroupPosition)>);

/// See the module.
pub(in crate::broker) async fn run(context: Arc<CoordinatorContext>, lookup: Arc<TopicLookup>) {
    let metrics = &context.metrics;
    metrics.instruments().observe_gauge(
        "kelda.coordinator.limit_bytes",
        "Largest size of the consumer groups in a partition of __groups, in bytes.",
        || Some(table::BYTES_MAX as i64),
    );
    loop {
        metrics.consumer_groups().scraped().await;
        let started = Instant::now();
        survey(&context, &lookup).boxed().await;
        sleep(started.elapsed().max(PAUSE_MIN)).await;
    }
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

/// Those that this node holds.
fn tenures(lookup: &TopicLookup) -> Vec<(PartitionNumber, Arc<Tenure>)> {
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
    let (state, mut positions) = inspect(context, tenure, name).await?;
    let asked = positions
        .iter_mut()
        .map(|(id, position)| (*id, position))
        .collect();
    context
        .reader
        .measure_lag_from(Source::QuietReplica, asked, LAG_TIMEOUT)
        .await;
    let lag = positions
        .iter()
        .try_fold(Lag::default(), |lag, (_, position)| {
            Some(Lag {
                records: lag.records.saturating_add(position.lag_records),
                oldest_ms: lag.oldest_ms.max(position.lag_ms?),
            })
        });
    Some(GroupState { lag, ..state })
}

async fn inspect(
    context: &Arc<CoordinatorContext>,
    tenure: &Arc<Tenure>,
    name: &str,
) -> Option<Seen> {
    let is_loaded = |running: &Arc<Running>| *running.committed.borrow() > 0;
    let running = tenure.running.locked().get(name).cloned();
    if let Some(running) = running.filter(is_loaded) {
        return running.with_state(|state, _| see(&state.group));
    }
    // A copy that is thrown away: an idle consumer group keeps no memory and writes nothing.
    let now = Now {
        steady_ms: 0,
        wall_ms: context.wall_ms(),
    };
    let mut group = load(tenure, name, now).await.ok()?;
    // Members and leases that the last coordinator has left expire, and dead letters are written, only while it runs.
    if !group.is_idle() {
        let _ = tenure.run(context, name, false);
    }
    group.advance(now, TableCapacity::default());
    group.follow(&context.catalog.view());
    see(&group)
}

fn see(group: &ConsumerGroup) -> Option<Seen> {
    let state = GroupState {
        members: group.summary().member_count,
        paused: group.paused(),
        lag: None,
    };
    let positions = group.partitions().map(|(id, _)| (id, group.position(id)));
    group.exists().then(|| (state, positions.collect()))
}
