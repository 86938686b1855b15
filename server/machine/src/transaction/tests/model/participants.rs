//! A partition and a consumer group, each with what it has stored.

use std::collections::BTreeMap;

use kelda_proto::{
    internal::v1::{
        BatchHeader, CatalogNode, CatalogPartition, CatalogState, CatalogTopic, GroupShare,
        GroupTake, GroupTerms, StageGuard, TableWrite, TransactionId, partition_command::Command,
    },
    v1::{
        Credit, GroupMode, GroupTopics, OffsetRange, QueueConfig, RecordState, TransactAck,
        TransactCommit,
    },
};
use kelda_types::LogIndex;

use crate::{
    catalog::Catalog,
    consumer_group::{ConsumerGroup, Defaults, Found, Now, PartitionId, staged_transactions},
    partition::{
        LogPosition, Partition,
        stages::{StepEntry, StepOutcome},
    },
    protocol::PROTOCOL,
    table::{Rows, Table},
};

pub(super) const INPUTS: i64 = 6;
const TOPIC: &str = "inputs";
const GROUP: &str = "workers";
const LEASE_MS: i32 = 3000;

#[derive(Clone, Copy, Debug)]
pub(super) enum Request {
    Stage,
    Publish(u64),
    Drop,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Reply {
    Staged(u64),
    Refused,
    Published,
}

/// An input in the hands of a worker.
#[derive(Clone, Copy, Debug)]
pub(super) struct Work {
    pub(super) offset: i64,
    lease_id: u64,
}

#[derive(Default)]
pub(super) struct Outputs {
    pub(super) machine: Partition,
    last_index: u64,
    /// The entries with bytes that are not purged, and whose bytes those are.
    entries: BTreeMap<u64, TransactionId>,
    /// The entry that has the bytes of each offset.
    sources: Vec<u64>,
}

impl Outputs {
    pub(super) fn serve(
        &mut self,
        id: TransactionId,
        request: Request,
        is_ordered: bool,
    ) -> Option<Reply> {
        self.last_index += 1;
        let mut entry = StepEntry::<u64>::new(self.last_index.cast_signed() * 1000, None);
        match request {
            Request::Stage => {
                let guard = StageGuard {
                    locks_end: is_ordered,
                    ..StageGuard::default()
                };
                let header = BatchHeader {
                    record_count: 1,
                    ..BatchHeader::default()
                };
                entry.stage(id, guard, [(header, 1)]);
                self.entries.insert(self.last_index, id);
            }
            Request::Publish(number) => entry.publish(&self.machine, id, number),
            Request::Drop => entry.drop_stage(id),
        }
        let (command, parts) = entry.finish();
        let effects = self
            .machine
            .apply(LogIndex(self.last_index), &command, &parts);
        let Some(Command::Append(append)) = command.command else {
            panic!("steps are in an append");
        };
        for row in effects.rows {
            assert_eq!(row.base_offset.0, self.sources.len() as u64, "a hole");
            self.sources
                .push(append.batches[row.part as usize].source.unwrap().index);
        }
        let kept = self.machine.keep_from(LogPosition::default()).index;
        self.entries = self.entries.split_off(&kept.0);
        match (request, effects.steps[0]) {
            (Request::Stage, StepOutcome::Staged { number, .. }) => Some(Reply::Staged(number)),
            (Request::Stage, _) => Some(Reply::Refused),
            (Request::Drop, _) | (_, StepOutcome::Rejected(_)) => None,
            (Request::Publish(_), _) => Some(Reply::Published),
        }
    }

    /// The transaction of each record.
    pub(super) fn read(&self) -> impl Iterator<Item = TransactionId> {
        self.sources
            .iter()
            .map(|index| *self.entries.get(index).expect("it is not purged"))
    }

    pub(super) fn change_leader(&mut self) {
        self.machine = Partition::from_snapshot(self.machine.snapshot()).unwrap();
    }
}

pub(super) struct Inputs {
    machine: ConsumerGroup,
    table: Table,
    catalog: Catalog,
    now: Now,
}

impl Inputs {
    pub(super) fn new(mode: GroupMode) -> Self {
        let now = Now {
            steady_ms: 0,
            wall_ms: 1 << 40,
        };
        let config = QueueConfig {
            lease_ms: Some(LEASE_MS),
            attempts_max: Some(1_000_000),
            retry_delay_ms: Some(0),
            ..QueueConfig::default()
        };
        let terms = GroupTerms {
            topics: Some(GroupTopics {
                names: vec![TOPIC.to_owned()],
                prefix: String::new(),
            }),
            mode: mode.into(),
            config: (mode != GroupMode::Log).then_some(config),
            ..GroupTerms::default()
        };
        let (mut machine, catalog) = (ConsumerGroup::default(), catalog());
        machine.advance(now, 0);
        machine
            .open(&terms, Defaults { mode, starts: &[] }, &catalog)
            .unwrap();
        machine.observe(partition(), 0..INPUTS);
        let found = (0..INPUTS).map(|offset| Found {
            key: Some(offset.cast_unsigned() % 2),
            ..Found::default()
        });
        machine.admit(partition(), 0, &Vec::from_iter(found));
        let mut inputs = Self {
            machine,
            table: Table::default(),
            catalog,
            now,
        };
        inputs.write();
        inputs
    }

    /// Hands out an input, a second after the last one.
    pub(super) fn take(&mut self) -> Option<Work> {
        self.now.steady_ms += 1000;
        self.now.wall_ms += 1000;
        self.machine.advance(self.now, 0);
        if !self.machine.is_queue() {
            let offset = (0..INPUTS).find(|it| !self.is_settled(*it))?;
            return Some(Work {
                offset,
                lease_id: 0,
            });
        }
        let take = GroupTake {
            terms: None,
            credit: Some(Credit {
                records: 1,
                bytes: 1 << 20,
            }),
            last_lease_id: u64::MAX,
            ahead_topic: String::new(),
        };
        let lease = self.machine.take(None, &take, 1).unwrap().leases.pop();
        self.write();
        lease.map(|it| Work {
            offset: it.offsets[0],
            lease_id: it.id,
        })
    }

    pub(super) fn serve(
        &mut self,
        id: TransactionId,
        request: Request,
        work: Work,
    ) -> Option<Reply> {
        let reply = match request {
            Request::Stage => {
                let staged = self.machine.stage(id, &self.share(work), &self.catalog);
                Some(match staged.unwrap().number {
                    0 => Reply::Refused,
                    number => Reply::Staged(number),
                })
            }
            Request::Publish(number) => {
                self.machine.publish(id, number, None);
                Some(Reply::Published)
            }
            Request::Drop => {
                self.machine.discard(id);
                None
            }
        };
        self.write();
        reply
    }

    pub(super) fn is_settled(&self, offset: i64) -> bool {
        if self.machine.is_queue() {
            self.machine
                .describe_record(partition(), offset)
                .unwrap()
                .state()
                == RecordState::Done
        } else {
            self.machine
                .offsets(TOPIC)
                .unwrap()
                .iter()
                .any(|it| it.offset > offset)
        }
    }

    pub(super) fn staged(&self) -> Vec<TransactionId> {
        staged_transactions(&self.rows()).collect()
    }

    pub(super) fn change_leader(&mut self) {
        self.machine = ConsumerGroup::restore(&self.rows(), self.now, 1).unwrap();
        self.machine.follow(&self.catalog);
    }

    fn share(&self, Work { offset, lease_id }: Work) -> GroupShare {
        let (mut share, topic) = (GroupShare::default(), TOPIC.to_owned());
        if self.machine.is_queue() {
            let ranges = vec![OffsetRange {
                start_offset: offset,
                end_offset: offset + 1,
            }];
            share.acks.insert(
                0,
                TransactAck {
                    topic,
                    lease_id,
                    ranges,
                    ..TransactAck::default()
                },
            );
        } else {
            let commit = TransactCommit {
                topic,
                from_offset: offset,
                offset: offset + 1,
                ..TransactCommit::default()
            };
            share.commits.insert(0, commit);
        }
        share
    }

    fn rows(&self) -> Rows {
        self.table.rows(GROUP).cloned().unwrap_or_default()
    }

    fn write(&mut self) {
        self.machine.tick(|_, _| String::new());
        let write = TableWrite {
            group: GROUP.to_owned(),
            rows: self.machine.changes(),
        };
        self.table.apply(&write).unwrap();
    }
}

fn partition() -> PartitionId {
    PartitionId::new(1, 0)
}

fn catalog() -> Catalog {
    let partition = CatalogPartition {
        group: 1,
        replicas: vec![1],
        ..CatalogPartition::default()
    };
    let state = CatalogState {
        nodes: vec![CatalogNode {
            id: 1,
            protocol: PROTOCOL,
            ..CatalogNode::default()
        }],
        topics: vec![CatalogTopic {
            id: 1,
            name: TOPIC.to_owned(),
            partitions: vec![partition],
            ..CatalogTopic::default()
        }],
        next_node_id: 2,
        next_topic_id: 2,
        next_group_id: 2,
        version: 1,
        protocol: PROTOCOL,
        ..CatalogState::default()
    };
    Catalog::restore(state).unwrap()
}
