//! Finds the stalled consumer groups that this node coordinates, when somebody asks. It leaves idle consumer groups in their rows,
//! and asks only the logs of those whose consumers have lost a permission.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::FutureExt as _;
use kelda_admission::auth::Mode;
use kelda_machine::consumer_group::{Outline, PartitionId, STALL_PATIENCE_MS, Surroundings};
use kelda_proto::v1::{GroupStall, StallReason};
use kelda_types::lock::Locked as _;
use tokio::{task::coop::consume_budget, time::Instant};

use super::{Tenure, context::CoordinatorContext, describe::LAG_TIMEOUT, survey::tenures};
use crate::{
    directory::lookup::TopicLookup,
    read::lag::{Logs, Source},
};

/// For so long, one search begins to compile filters.
const COMPILING_MAX: Duration = Duration::from_millis(300);
const UNREADABLE: &str =
    "the stored state of the consumer group cannot be decoded: see the log of its coordinator";

/// The stalled consumer groups of a node, by name.
pub(crate) type Stalled = BTreeMap<String, Vec<GroupStall>>;

/// One search. Many consumer groups may read one topic.
pub(super) struct Search<'a> {
    context: &'a Arc<CoordinatorContext>,
    compiling_left: Duration,
    leaderless: BTreeMap<String, Vec<PartitionId>>,
    logs: Logs,
    /// How much longer it waits for logs that do not answer.
    waiting_left: Duration,
}

/// The topics in which no partition has lag, given for each partition its topic and whether it is known to have none.
pub(super) fn caught_up(partitions: impl Iterator<Item = (String, bool)>) -> BTreeSet<String> {
    let mut topics = BTreeMap::new();
    for (topic, is_caught_up) in partitions {
        *topics.entry(topic).or_insert(true) &= is_caught_up;
    }
    topics.retain(|_, it| *it);
    topics.into_keys().collect()
}

/// See the module.
pub(in crate::consumer_groups) async fn find(
    context: &Arc<CoordinatorContext>,
    lookup: &TopicLookup,
) -> Stalled {
    let (mut search, mut stalled) = (Search::new(context), Stalled::new());
    for (_, tenure) in tenures(lookup) {
        let names: Vec<String> = tenure
            .table
            .table()
            .groups("", "")
            .map(|it| it.0.clone())
            .collect();
        for name in names {
            consume_budget().await;
            let stalls = search.stalls_of(&tenure, &name).await;
            if !stalls.is_empty() {
                stalled.insert(name, stalls);
            }
        }
    }
    stalled
}

impl<'a> Search<'a> {
    pub(super) fn new(context: &'a Arc<CoordinatorContext>) -> Self {
        Self {
            context,
            compiling_left: COMPILING_MAX,
            leaderless: BTreeMap::new(),
            logs: Logs::new(),
            waiting_left: LAG_TIMEOUT,
        }
    }

    pub(super) async fn surroundings(
        &mut self,
        (filter, topics): (String, Vec<String>),
    ) -> Surroundings {
        let (context, compiling_left) = (self.context, &mut self.compiling_left);
        let mut around = Surroundings {
            misfits: context.misfits(&filter, &topics, compiling_left).await,
            enforces_grants: context.auth == Mode::Enforce,
            ..Surroundings::default()
        };
        let silence = Duration::from_millis(STALL_PATIENCE_MS.unsigned_abs());
        for topic in topics {
            let leaderless = self
                .leaderless
                .entry(topic)
                .or_insert_with_key(|topic| context.router.leaderless_partitions(topic, silence));
            around.leaderless.extend(leaderless.iter().copied());
        }
        around
    }

    async fn stalls_of(&mut self, tenure: &Arc<Tenure>, name: &str) -> Vec<GroupStall> {
        let context = self.context;
        // Writes wait for the table's lock, so it is held for one consumer group at a time.
        let outline = {
            let (table, catalog) = (tenure.table.table(), context.catalog.view());
            let rows = table.rows(name);
            let bytes = tenure.shares.bytes(&table, name, 0);
            rows.map(|it| Outline::in_table(it, bytes, context.wall_ms(), &catalog))
        };
        let outline = match outline {
            None => return Vec::new(),
            Some(Ok(outline)) => outline,
            Some(Err(_)) => {
                return vec![GroupStall {
                    reason: StallReason::Unavailable.into(),
                    message: UNREADABLE.to_owned(),
                    topic: String::new(),
                }];
            }
        };
        let mut around = self.surroundings(outline.filter_and_topics()).await;
        let running = match outline.is_busy() {
            // After a change of coordinator, nothing else may load it. The next search finds what it has met.
            true => tenure.run(context, name, false).ok(),
            false => tenure.running.locked().get(name).cloned(),
        };
        let stalls_in = |around: &Surroundings| match running.as_ref().filter(|it| it.is_loaded()) {
            Some(it) => it.with_state(|state, catalog| state.group.stalls(name, catalog, around)),
            None => outline.stalls(name, &context.catalog.view(), around),
        };
        let stalls = stalls_in(&around);
        if !stalls
            .iter()
            .any(|it| it.reason() == StallReason::Permission)
        {
            return stalls;
        }
        self.ask_logs(&outline, &around).boxed().await;
        let bounds = |id| {
            self.logs
                .get(&id)
                .map(|it| it.log_start_offset..it.end_offset)
        };
        let lags = outline.lag_by_topic(bounds);
        let is_caught_up = |id: PartitionId| lags.get(&id.topic) == Some(&Some(0));
        let partitions = outline.positions();
        around.caught_up = caught_up(partitions.map(|(id, it)| (it.topic, is_caught_up(id))));
        stalls_in(&around)
    }

    /// Asks the logs of a consumer group that this search does not know yet.
    async fn ask_logs(&mut self, outline: &Outline, around: &Surroundings) {
        let is_new = |id| !self.logs.contains_key(&id) && !around.leaderless.contains(&id);
        let asked = Vec::from_iter(outline.positions().filter(|it| is_new(it.0)));
        let (count, began, reader) = (asked.len(), Instant::now(), &self.context.reader);
        let asking = reader.ask_logs(Source::QuietReplica, asked, self.waiting_left);
        let logs = asking.await;
        if logs.len() < count {
            self.waiting_left = self.waiting_left.saturating_sub(began.elapsed());
        }
        self.logs.extend(logs);
    }
}
