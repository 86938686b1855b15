//! A coordinator without a runtime.

use std::fmt::Debug;

use kelda_proto::internal::v1::{LogStart, TableWrite};

use super::*;
use crate::{
    consumer_group::queue::{At, Record, State, Tally},
    table::{Rows, Table},
};

pub(super) struct Rig {
    pub(super) group: ConsumerGroup,
    pub(super) catalog: Catalog,
    pub(super) now: Now,
    /// Bytes of the other consumer groups in its table.
    pub(super) other_bytes: usize,
    table: Table,
}

impl Rig {
    /// With the topic "t", and no consumer group yet.
    pub(super) fn empty(partitions: i32) -> Self {
        let mut rig = Self {
            group: ConsumerGroup::default(),
            catalog: catalog(1, protocol::SECOND, &[("t", 1, partitions)]),
            now: Now {
                steady_ms: 0,
                wall_ms: 1 << 40,
            },
            other_bytes: 0,
            table: Table::default(),
        };
        rig.pass(0);
        rig
    }

    /// With a consumer group of all topics that start with "t".
    pub(super) fn new(mode: GroupMode, partitions: i32) -> Self {
        Self::speaking(protocol::SECOND, mode, partitions)
    }

    /// As [`Rig::new`], in a cluster of this protocol version.
    pub(super) fn speaking(protocol: u32, mode: GroupMode, partitions: i32) -> Self {
        let mut rig = Self::empty(partitions);
        rig.catalog = catalog(1, protocol, &[("t", 1, partitions)]);
        rig.open(&terms(mode)).unwrap();
        rig.commit();
        rig
    }

    pub(super) fn open(&mut self, terms: &GroupTerms) -> Result<(), Refusal> {
        let defaults = Defaults {
            mode: GroupMode::Log,
            starts: &[],
        };
        self.group.open(terms, defaults, &self.catalog)
    }

    pub(super) fn update(&mut self, config: Option<QueueConfig>, paused: Option<bool>) {
        let change = UpdateGroupRequest {
            config,
            paused,
            ..Default::default()
        };
        self.group.update(&change, &self.catalog).unwrap();
    }

    pub(super) fn set_topics(&mut self, topics: &[Topic]) {
        self.catalog = catalog(self.catalog.version() + 1, self.catalog.protocol(), topics);
        self.group.follow(&self.catalog);
    }

    pub(super) fn pass(&mut self, ms: i64) {
        self.now.steady_ms += ms;
        self.now.wall_ms += ms;
        self.group.advance(self.now, self.table_bytes());
    }

    pub(super) fn table_bytes(&self) -> usize {
        self.other_bytes + self.table.bytes()
    }

    /// The last node has come with protocol version 2.
    pub(super) fn upgrade(&mut self) {
        let topic = ("t", 1, self.group.partitions().len() as i32);
        self.catalog = catalog(self.catalog.version() + 1, protocol::SECOND, &[topic]);
        self.group.follow(&self.catalog);
    }

    /// Of a record of the first partition.
    pub(super) fn state(&self, offset: i64) -> RecordState {
        self.group
            .describe_record(partition(0), offset)
            .unwrap()
            .state()
    }

    pub(super) fn write_dead_letters(&mut self) -> Vec<Dead> {
        let dead = Vec::from_iter(self.group.dead(partition(0)));
        self.group.dead_letters_written(Ok(&dead));
        dead
    }

    /// Adds a member that stays connected.
    pub(super) fn connect(&mut self, id: &str, session: u64) -> MemberStream {
        let stream = stream(id, session);
        self.group.join(member(&stream), false).unwrap();
        self.group.begin_watch(&stream, false).unwrap();
        stream
    }

    pub(super) fn submit(
        &mut self,
        stream: Option<&MemberStream>,
        message: Message,
    ) -> Result<GroupOutcome, Refusal> {
        let submit = GroupSubmit {
            requests: vec![SubscribeRequest {
                message: Some(message),
            }],
            ..GroupSubmit::default()
        };
        Ok(self.group.submit(stream, &submit)?.remove(0))
    }

    /// A gateway says where the first partition of a topic starts.
    pub(super) fn find_trimmed(&mut self, topic_id: u64, offset: i64) {
        let submit = GroupSubmit {
            requests: Vec::new(),
            log_starts: vec![LogStart {
                topic_id,
                partition: 0,
                offset,
            }],
            ..GroupSubmit::default()
        };
        self.group.submit(None, &submit).unwrap();
    }

    pub(super) fn throttles(&self) -> Vec<ThrottleReason> {
        self.group
            .throttles()
            .iter()
            .map(|it| it.reason())
            .collect()
    }

    pub(super) fn rows(&self) -> Rows {
        self.table.rows("group").cloned().unwrap_or_default()
    }

    /// Writes the changes, and returns the number of rows.
    pub(super) fn write(&mut self) -> usize {
        self.group.tick(rack_of);
        let write = TableWrite {
            group: "group".to_owned(),
            rows: self.group.changes(),
        };
        assert_eq!(protocol::check(&write, self.catalog.protocol()), Ok(()));
        self.table.apply(&write).unwrap();
        write.rows.len()
    }

    /// Writes the changes. Then the rows must give the same state by any clock, and nothing more is to be written.
    pub(super) fn commit(&mut self) {
        let wall_ms = self.now.wall_ms + (self.write() as i64 % 3 - 1) * HOUR_MS;
        let mut restored = ConsumerGroup::restore(
            &self.rows(),
            Now {
                steady_ms: 7,
                wall_ms,
            },
            1,
        )
        .unwrap();
        for group in [&mut restored, &mut self.group] {
            group.follow(&self.catalog);
            group.tick(rack_of);
            assert_eq!(group.changes(), [], "nothing has happened");
        }
        assert_eq!(lasting(&restored), lasting(&self.group));
        assert_eq!(summary(&self.rows()), self.group.summary());
        self.check_outline();
    }

    pub(super) fn outline(&self) -> Outline {
        Outline::of(&self.rows(), self.now.wall_ms, &self.catalog).unwrap()
    }

    /// An outline must say what a search of the whole consumer group finds.
    fn check_outline(&self) {
        let (outline, group, records) = (self.outline(), &self.group, records(&self.group));
        assert_eq!(
            (outline.is_queue(), outline.paused()),
            (group.is_queue(), group.paused())
        );
        if !group.settings.is_version_2 && !records.is_empty() {
            return assert!(outline.must_run() && outline.needed().all(|it| it.1.is_none()));
        }
        assert_eq!(
            outline.must_run(),
            !group.is_idle() || group.next_deadline_ms() == Some(0)
        );
        assert_eq!(outline.needed().count(), group.partitions().len());
        for ((id, needed), (_, position)) in outline.needed().zip(outline.positions()) {
            let unsettled = records
                .iter()
                .filter(|(at, it)| at.0 == id && it.needs_log())
                .map(|(at, _)| at.1);
            assert_eq!(
                needed,
                group.partitions[&id]
                    .next()
                    .map(|it| unsettled.fold(it, i64::min))
            );
            // It does not know the end of the log.
            let whole = group.position(id);
            let unread = whole.end_offset - position.end_offset;
            assert_eq!(
                (position.offset, position.lag_records + unread),
                (whole.offset, whole.lag_records)
            );
            assert_eq!(position.lag_ms, whole.lag_ms.or(Some(0)));
        }
    }

    /// Loses what is not committed. The caller lets it follow a catalog.
    pub(super) fn take_over(&mut self, clock_ahead_ms: i64) {
        self.now = Now {
            steady_ms: 0,
            wall_ms: self.now.wall_ms + clock_ahead_ms,
        };
        let revision = self.group.revisions().members + (1 << 32);
        self.group = ConsumerGroup::restore(&self.rows(), self.now, revision).unwrap();
    }

    /// Ends all members and leases, and deletes the consumer group, which must leave no row.
    pub(super) fn delete(&mut self) {
        self.group
            .member_ids()
            .iter()
            .for_each(|id| self.group.remove_member(id));
        self.pass(HOUR_MS);
        let dead: Vec<_> = self.group.dead(PartitionId::default()).collect();
        if !dead.is_empty() {
            assert_eq!(self.group.delete(), Err(Refusal::DeadLettersUnwritten));
            self.group.dead_letters_written(Ok(&dead));
        }
        self.group.delete().unwrap();
        self.commit();
        assert_eq!(self.table, Table::default());
        assert!(self.group.is_idle() && !self.group.exists());
    }
}

pub(super) fn records(group: &ConsumerGroup) -> Vec<(At, Record)> {
    let all = group
        .partitions()
        .flat_map(|(id, _)| group.queue.range(id, 0..i64::MAX));
    all.map(|(at, record)| (at, record.clone())).collect()
}

/// All that must outlast a coordinator, except for the ends of leases and delays.
fn lasting(group: &ConsumerGroup) -> impl PartialEq + Debug {
    let mut records = records(group);
    let mut positions = Vec::from_iter(
        group
            .partitions
            .values()
            .map(|it| (&it.topic, it.stored.clone())),
    );
    let is_version_2 = group.settings.is_version_2;
    for (_, position) in positions.iter_mut().filter(|_| !is_version_2) {
        (position.lost_records, position.history_offset) = (0, 0);
    }
    for (_, record) in &mut records {
        record.past.take_if(|_| !is_version_2);
        if let State::Leased { until_ms, .. } | State::Delayed { until_ms } = &mut record.state {
            *until_ms = 0;
        }
    }
    (
        (&group.settings, &group.redriven),
        Vec::from_iter(group.transactions.iter()),
        (
            group.exists().then_some((group.epoch, group.lease_id)),
            first_counts(group.counts),
            is_version_2.then_some((group.counts, &group.history, group.wake_ms)),
            format!("{:?}", group.usage),
            group.deaths,
        ),
        Vec::from_iter(
            group
                .members
                .values()
                .map(|it| (&it.stored, &it.partitions)),
        ),
        positions,
        Vec::from_iter(group.revoking.keys()),
        records,
    )
}

/// Indexes and tallies must say what a search of the records finds.
pub(super) fn check_indexes(group: &ConsumerGroup) {
    let (queue, records) = (&group.queue, records(group));
    assert_eq!(queue.len(), records.len());
    let (mut timers, mut scheduled, mut dead, mut ready) = (vec![], vec![], vec![], vec![]);
    let (mut emptied, mut ahead) = (queue.clone(), 0);
    for (id, _) in group.partitions() {
        let mut tally = Tally::default();
        for (at, record) in records.iter().filter(|(at, _)| at.0 == id) {
            match record.state {
                State::Cancelled | State::Unread => ahead += 1,
                State::Blocked => tally.blocked += 1,
                State::Scheduled => {
                    tally.scheduled += 1;
                    scheduled.push((record.due_ms, *at));
                }
                State::Ready => {
                    tally.ready += 1;
                    tally.ready_bytes += i64::from(record.size_bytes);
                    ready.push(*at);
                }
                State::Leased { lease, until_ms } => {
                    tally.leased += 1;
                    timers.push((until_ms, *at));
                    assert_eq!(queue.held_in(lease, id, at.1..at.1 + 1), [*at]);
                }
                State::Delayed { until_ms } => {
                    tally.delayed += 1;
                    timers.push((until_ms, *at));
                }
                State::Dead(_) => {
                    tally.dead += 1;
                    dead.push(*at);
                }
            }
        }
        assert_eq!(queue.tally(id), tally);
        assert_eq!(
            queue.first_ready(id).map(|it| (id, it.1)).min(),
            ready.iter().copied().find(|at| at.0 == id)
        );
        emptied.clear(id);
    }
    assert_eq!(queue.read_count() + ahead, records.len());
    assert_eq!(
        queue.has_ready_suspects(),
        ready.iter().any(|at| queue.record(*at).past().is_suspect)
    );
    let letters = records
        .iter()
        .filter_map(|(at, it)| Some((it.past().letter?, *at)));
    assert!(queue.letters().eq(BTreeSet::from_iter(letters)));
    assert_eq!(queue.ready_count(), ready.len());
    assert_eq!(queue.first_timer(), timers.into_iter().min());
    assert_eq!(queue.first_scheduled(), scheduled.into_iter().min());
    assert_eq!(Vec::from_iter(queue.dead()), dead);
    emptied.changed.clear();
    emptied.unblocked.clear();
    assert_eq!(std::mem::take(&mut emptied.cooldowns).len(), 0);
    assert_eq!(
        format!("{emptied:?}"),
        format!("{:?}", Queue::default()),
        "an index has more than the records"
    );
}
