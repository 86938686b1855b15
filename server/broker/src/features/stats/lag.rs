//! Measures the consumer groups that this node coordinates, from their committed rows. It does so only when it is asked, and
//! all callers share the result for a time that grows with the work.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::FutureExt as _;
use kelda_machine::{
    catalog::Catalog,
    consumer_group::{Outline, PartitionId},
};
use kelda_proto::{
    DEAD_LETTER_SUFFIX,
    internal::v1::{MeasureRequest, MeasuredTable, TopicReaders, TopicsOfGroup},
    v1,
};
use kelda_types::TopicId;
use tokio::{
    task::yield_now,
    time::{Instant, timeout},
};

use super::{
    Stats, add,
    gather::Logs,
    history::TableHistory,
    sees_all,
    stalls::{self, Stalled},
};
use crate::{Visibility, consumer_groups::coordinated_tables, peer::NODE_TIMEOUT};

/// A snapshot is valid for some hundred times the processor time that it took.
const VALID_PER_GROUP: Duration = Duration::from_millis(10);
const VALID_PER_PARTITION: Duration = Duration::from_micros(300);
const VALID_MIN: Duration = Duration::from_secs(1);
const VALID_MAX: Duration = Duration::from_secs(300);
/// How long a caller waits for a new snapshot. Then it takes the old one, if that expired less than `STALE_MAX` ago.
const WAIT_MAX: Duration = Duration::from_millis(500);
const STALE_MAX: Duration = Duration::from_secs(30);
/// Consumer groups and partitions that are decoded before their logs are asked for. It bounds the memory.
const BATCH_ITEMS: usize = 5000;

const _: () = assert!(WAIT_MAX.as_millis() < NODE_TIMEOUT.as_millis());

/// See the module.
pub(super) struct Snapshot {
    expires: Instant,
    tables: Vec<TableLag>,
    stalled: Stalled,
}

#[derive(Default)]
struct TableLag {
    /// Without its lists.
    totals: MeasuredTable,
    /// In order of name.
    groups: Vec<v1::GroupStats>,
    /// One for each of `groups`.
    topics: Vec<TopicsOfGroup>,
    /// In the order of `groups`.
    history: TableHistory,
    /// The lag of each reader of a topic, with its index in `groups`.
    readers: BTreeMap<TopicId, Vec<(usize, Option<i64>)>>,
}

/// A consumer group that waits for the ends of its logs.
struct Decoded {
    table: usize,
    name: String,
    /// `None` if its rows cannot be decoded.
    outline: Option<Outline>,
}

impl Stats {
    /// The consumer groups of this node whose counts a caller may see: it may describe them, and all topics that they had at the
    /// last measurement.
    pub async fn wholly_visible_groups(&self, visible: &Visibility) -> BTreeSet<String> {
        let snapshot = self.recent_snapshot().await;
        let tables = snapshot.iter().flat_map(|it| &it.tables);
        tables
            .flat_map(|it| it.groups.iter().zip(&it.topics))
            .filter(|(it, topics)| visible.has_group(&it.group) && sees_all(visible, topics))
            .map(|(it, _)| it.group.clone())
            .collect()
    }

    pub(super) async fn recent_snapshot(&self) -> Option<Arc<Snapshot>> {
        let mut snapshots = self.snapshot.subscribe();
        if self.snapshot_within(Duration::ZERO).is_none() {
            self.snapshot_wanted.notify_one();
            let _ = timeout(WAIT_MAX, snapshots.changed()).await;
        }
        self.snapshot_within(STALE_MAX)
    }

    fn snapshot_within(&self, grace: Duration) -> Option<Arc<Snapshot>> {
        let snapshot = self.snapshot.borrow().clone();
        snapshot.filter(|it| Instant::now() < it.expires + grace)
    }

    /// Takes the snapshots that callers want, until the broker ends.
    pub(crate) async fn take_snapshots(self: Arc<Self>) {
        loop {
            self.snapshot_wanted.notified().await;
            if self.snapshot_within(Duration::ZERO).is_none() {
                let snapshot = self.take_snapshot().await;
                self.snapshot.send_replace(Some(Arc::new(snapshot)));
            }
        }
    }

    async fn take_snapshot(&self) -> Snapshot {
        let catalog = self.catalog.view();
        let wall_ms = self.raft_groups.peers().clocks().now_ms();
        let (mut tables, mut batch, mut items) = (Vec::new(), Vec::new(), 0);
        let mut valid = Duration::ZERO;
        for (number, term, source) in coordinated_tables(&self.lookup) {
            let table = tables.len();
            tables.push(TableLag {
                totals: MeasuredTable {
                    partition: number.0,
                    term,
                    ..MeasuredTable::default()
                },
                ..TableLag::default()
            });
            let names: Vec<String> = source
                .table()
                .groups("", "")
                .map(|it| it.0.clone())
                .collect();
            for name in names {
                // Writes wait for the table's lock, so it is held for one consumer group at a time.
                let found = source
                    .table()
                    .rows(&name)
                    .map(|rows| Outline::of(rows, wall_ms, &catalog).ok());
                let Some(outline) = found else { continue };
                let partitions = outline.as_ref().map_or(0, |it| it.topics().count());
                valid += VALID_PER_GROUP + VALID_PER_PARTITION * partitions as u32;
                items += 1 + partitions;
                batch.push(Decoded {
                    table,
                    name,
                    outline,
                });
                if items >= BATCH_ITEMS {
                    self.measure(std::mem::take(&mut batch), &catalog, wall_ms, &mut tables)
                        .await;
                    items = 0;
                }
            }
            yield_now().await;
        }
        if !batch.is_empty() {
            self.measure(batch, &catalog, wall_ms, &mut tables).await;
        }
        Snapshot {
            stalled: self.consumer_groups.stalled_here().boxed().await,
            expires: Instant::now() + valid.clamp(VALID_MIN, VALID_MAX),
            tables,
        }
    }

    async fn measure(
        &self,
        batch: Vec<Decoded>,
        catalog: &Catalog,
        wall_ms: i64,
        tables: &mut [TableLag],
    ) {
        let number = |it: &Decoded| tables[it.table].totals.partition;
        let pasts = self.group_pasts(batch.iter().map(|it| (number(it), &it.name)), wall_ms);
        let mut topics = BTreeSet::new();
        for group in &batch {
            topics.extend(group.outline.iter().flat_map(Outline::topics));
            topics.extend(group.dead_letter_topic(catalog).map(|(name, _)| name));
        }
        let request = MeasureRequest {
            topics: topics.into_iter().map(str::to_owned).collect(),
            history_time_ms: Some(wall_ms),
            ..MeasureRequest::default()
        };
        let found = self.gather(&request).await;
        let named = request.topics.iter().filter_map(|it| catalog.topic(it));
        let topics = named.map(|it| (it.id, self.topic_past(it, &found, wall_ms)));
        let topics: BTreeMap<_, _> = topics.collect();
        let deadline = Instant::now() + NODE_TIMEOUT;
        for (group, past) in batch.iter().zip(pasts) {
            let logs = self
                .logs_without_holes(group, catalog, &found.logs, deadline)
                .await;
            let history = &mut tables[group.table].history;
            history.add(wall_ms, (group.outline.as_ref(), past), &logs, &topics);
            tables[group.table].add(group, catalog, &logs);
        }
    }

    /// The logs of a consumer group, each shortened by the holes that lie ahead of it. Those not counted in time stay.
    async fn logs_without_holes(
        &self,
        group: &Decoded,
        catalog: &Catalog,
        all: &Logs,
        deadline: Instant,
    ) -> Logs {
        let Some(outline) = &group.outline else {
            return Logs::new();
        };
        let log_of = |id: PartitionId| Some((id, *all.get(&id)?));
        let mut logs: Logs = outline.needed().filter_map(|it| log_of(it.0)).collect();
        let mut within_base = Vec::new();
        for (id, log) in logs.iter_mut().filter(|(_, it)| it.hole_count > 0) {
            let position = outline.unread_position(*id);
            if position.offset <= log.start_offset {
                log.end_offset -= log.hole_count;
            } else if position.offset < log.compacted_offset {
                within_base.push((*id, position));
            }
        }
        if !within_base.is_empty()
            && let Some(left) = deadline.checked_duration_since(Instant::now())
        {
            for (id, read) in self
                .consumer_groups
                .ask_logs(within_base, left)
                .boxed()
                .await
            {
                logs.entry(id)
                    .and_modify(|it| it.end_offset -= read.hole_count.cast_signed());
            }
        }
        logs.extend(group.dead_letter_topic(catalog).and_then(|it| log_of(it.1)));
        logs
    }
}

impl Snapshot {
    /// The totals, with the consumer groups and the readers that a request names.
    pub(super) fn select(&self, request: &MeasureRequest, catalog: &Catalog) -> Vec<MeasuredTable> {
        let topics: Vec<_> = request
            .topics
            .iter()
            .filter_map(|name| Some(catalog.topic(name)?.id))
            .collect();
        let select = |table: &TableLag| {
            let asked = request.groups.iter().filter_map(|it| table.index_of(it));
            let asked: Vec<usize> = asked.collect();
            let with_topics = asked.iter().filter(|_| request.topics_of_groups);
            let mut selected = MeasuredTable {
                groups: asked.iter().map(|at| table.groups[*at].clone()).collect(),
                topics_of_groups: with_topics.map(|at| table.topics[*at].clone()).collect(),
                readers: topics
                    .iter()
                    .filter_map(|id| table.readers_of(*id))
                    .collect(),
                ..table.totals.clone()
            };
            let all = (table.groups.as_slice(), table.topics.as_slice());
            stalls::complete(&mut selected, request, &table.groups, &self.stalled);
            table.history.complete(&mut selected, request, &asked, all);
            selected
        };
        self.tables.iter().map(select).collect()
    }
}

impl TableLag {
    fn add(&mut self, group: &Decoded, catalog: &Catalog, logs: &Logs) {
        let bounds = |id: PartitionId| logs.get(&id).map(|it| it.start_offset..it.end_offset);
        let mut stats = v1::GroupStats {
            group: group.name.clone(),
            ..v1::GroupStats::default()
        };
        if let Some(outline) = &group.outline {
            let lags = outline.lag_by_topic(bounds);
            stats.lag_records = lags
                .values()
                .try_fold(0_i64, |sum, lag| Some(sum.saturating_add((*lag)?)));
            for (topic, lag) in lags {
                self.readers
                    .entry(topic)
                    .or_default()
                    .push((self.groups.len(), lag));
            }
            stats.dead_letters = match group.dead_letter_topic(catalog) {
                Some((_, id)) => bounds(id).map(|log| outline.waiting_dead_letters(id, log)),
                None => Some(0),
            };
            stats.member_count = outline.member_count();
            stats.paused = outline.paused().is_some();
        }
        self.totals.group_count += 1;
        add(&mut self.totals.lag_records, stats.lag_records());
        add(&mut self.totals.dead_letters, stats.dead_letters());
        self.totals.incomplete |= stats.lag_records.is_none() || stats.dead_letters.is_none();
        self.groups.push(stats);
        let names: BTreeSet<&str> = group.outline.iter().flat_map(Outline::topics).collect();
        let names = names.into_iter().map(str::to_owned).collect();
        self.topics.push(TopicsOfGroup { names });
    }

    fn index_of(&self, name: &str) -> Option<usize> {
        self.groups
            .binary_search_by(|it| it.group.as_str().cmp(name))
            .ok()
    }

    fn readers_of(&self, topic: TopicId) -> Option<TopicReaders> {
        let groups = self
            .readers
            .get(&topic)?
            .iter()
            .map(|&(index, lag_records)| v1::GroupLag {
                group: self.groups[index].group.clone(),
                lag_records,
            });
        Some(TopicReaders {
            topic_id: topic.0,
            groups: groups.collect(),
        })
    }
}

impl Decoded {
    fn dead_letter_topic<'a>(&self, catalog: &'a Catalog) -> Option<(&'a str, PartitionId)> {
        self.outline.as_ref().filter(|it| it.is_queue())?;
        let topic = catalog.topic(&format!("{}{DEAD_LETTER_SUFFIX}", self.name))?;
        Some((topic.name.as_str(), PartitionId::new(topic.id.0, 0)))
    }
}
