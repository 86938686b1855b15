//! A consumer group as rows of a table, and back.

use std::collections::BTreeMap;

use bytes::{BufMut as _, Bytes};
use kelda_proto::{
    internal::v1::{
        GroupCounters, GroupRow, QueueChunk, QueueRecord, QueueState, StoredMember, StoredPosition,
        TableRow, group_row::Row,
    },
    limits::DELAY_MS_MAX,
    v1,
};
use kelda_types::COUNTER_MAX;
use prost::Message as _;

use super::{
    Balance, ConsumerGroup, Death, GRACE_MS, Member, Now, Partition, PartitionId, Revisions,
    queue::{At, CHUNK_RECORDS, Lease, Record, State},
    views,
};
use crate::{Invalid, ensure, table::Rows};

/// Key of a row: a frozen number, then the fields, big-endian. A row refers only to rows with a lower number.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Key {
    Settings,
    Counters,
    Member(String),
    Position(PartitionId),
    Chunk(At),
    Redriven,
}

impl Key {
    fn encode(&self) -> Bytes {
        let of_partition = |number: u8, id: &PartitionId| {
            let mut key = vec![number];
            key.put_u64(id.topic.0);
            key.put_i32(id.number.0);
            key
        };
        Bytes::from(match self {
            Self::Settings => vec![1],
            Self::Counters => vec![2],
            Self::Member(id) => [&[3], id.as_bytes()].concat(),
            Self::Position(id) => of_partition(4, id),
            Self::Chunk((id, offset)) => [&of_partition(5, id)[..], &offset.to_be_bytes()].concat(),
            Self::Redriven => vec![6],
        })
    }
}

/// What a list says of the consumer group with these rows, without its name.
pub fn summary(rows: &Rows) -> v1::ConsumerGroup {
    let Some(Ok(Row::Settings(settings))) = rows.get(&Key::Settings.encode()).map(decode) else {
        return v1::ConsumerGroup::default();
    };
    let members =
        Key::Member(String::new()).encode()..Key::Position(PartitionId::default()).encode();
    views::summary(&settings, rows.range(members).count())
}

fn decode(value: &Bytes) -> Result<Row, Invalid> {
    let row = GroupRow::decode(value.clone()).map_err(|_| Invalid("a row cannot be decoded"))?;
    // Unknown fields would be lost when the row is written again.
    ensure(
        row.encoded_len() == value.len(),
        "a later version wrote a row",
    )?;
    row.row.ok_or(Invalid("a row is empty"))
}

/// Whether a row may have this offset or count. One that has another could never be loaded again.
pub(super) fn is_counter(number: i64) -> bool {
    u64::try_from(number).is_ok_and(|number| number <= COUNTER_MAX)
}

impl ConsumerGroup {
    /// Whether rows have changed since [`ConsumerGroup::changes`].
    pub fn has_changes(&self) -> bool {
        !self.changed.is_empty() || !self.queue.changed.is_empty()
    }

    /// The rows that have changed since the last call, each once. They must be written together.
    pub fn changes(&mut self) -> Vec<TableRow> {
        self.revisions.progress += u64::from(self.has_changes());
        let chunks = std::mem::take(&mut self.queue.changed)
            .into_iter()
            .map(Key::Chunk);
        let keys = std::mem::take(&mut self.changed).into_iter().chain(chunks);
        let encode = |row| GroupRow { row: Some(row) }.encode_to_vec().into();
        keys.map(|key| TableRow {
            key: key.encode(),
            value: self.row(&key).map(encode),
        })
        .collect()
    }

    fn row(&self, key: &Key) -> Option<Row> {
        self.check_exists().ok()?;
        Some(match key {
            Key::Settings => Row::Settings(self.settings.clone()),
            Key::Counters => Row::Counters(GroupCounters {
                epoch: self.epoch,
                lease_id: self.lease_id,
                counts: Some(self.counts),
                deaths: self.deaths as u64,
                earlier_deaths: (self.deaths >> u64::BITS) as u64,
            }),
            Key::Member(id) => Row::Member(self.members.get(id)?.stored.clone()),
            Key::Position(id) => Row::Position(self.partitions.get(id)?.stored.clone()),
            Key::Chunk(first) => Row::Chunk(self.chunk(*first)?),
            Key::Redriven => Row::Redriven(self.redriven.clone()),
        })
    }

    fn chunk(&self, (id, base_offset): At) -> Option<QueueChunk> {
        let records = self
            .queue
            .range(id, base_offset..base_offset + CHUNK_RECORDS);
        let records = records.map(|(at, record)| QueueRecord {
            index: (at.1 - base_offset) as u32,
            ..self.stored(record)
        });
        let records: Vec<_> = records.collect();
        (!records.is_empty()).then_some(QueueChunk {
            topic_id: id.topic.0,
            partition: id.number.0,
            base_offset,
            time_ms: self.now.wall_ms,
            records,
        })
    }

    fn stored(&self, record: &Record) -> QueueRecord {
        let mut stored = QueueRecord {
            key: record.key,
            size_bytes: record.size_bytes,
            due_ms: record.due_ms.wrapping_sub(self.now.wall_ms),
            ttl_ms: record.ttl_ms,
            attempts: record.attempts,
            ..QueueRecord::default()
        };
        let state = match &record.state {
            State::Scheduled => QueueState::Scheduled,
            State::Blocked => QueueState::Blocked,
            State::Ready => QueueState::Ready,
            State::Cancelled => QueueState::Cancelled,
            State::Leased { lease, until_ms } => {
                (stored.holder, stored.lease_id) = (lease.holder, lease.id);
                stored.left_ms = until_ms - self.now.steady_ms;
                QueueState::Leased
            }
            State::Delayed { until_ms } => {
                stored.left_ms = until_ms - self.now.steady_ms;
                QueueState::Delayed
            }
            State::Dead(death) => {
                (stored.reason, stored.detail) = (death.reason.into(), death.detail.clone());
                QueueState::Dead
            }
        };
        stored.set_state(state);
        stored
    }

    /// The consumer group of these rows; of none, one that does not exist. Its members are not connected yet.
    ///
    /// `revision` must be far from any that an earlier coordinator has sent to a member.
    pub fn restore(rows: &Rows, now: Now, revision: u64) -> Result<Self, Invalid> {
        let revisions = Revisions {
            members: revision,
            partitions: revision,
            progress: revision,
        };
        let mut group = Self {
            now,
            revisions,
            balance: Balance::Freed,
            ..Self::default()
        };
        let mut names = BTreeMap::new();
        for (key, value) in rows {
            let own_key = match decode(value)? {
                Row::Settings(settings) => {
                    names.extend(
                        settings
                            .topic_ids
                            .iter()
                            .map(|(name, id)| (*id, name.clone())),
                    );
                    group.settings = settings;
                    Key::Settings
                }
                Row::Counters(counters) => group.restore_counters(counters)?,
                Row::Member(member) => group.restore_member(member)?,
                Row::Position(position) => group.restore_position(position, &names)?,
                Row::Chunk(chunk) => group.restore_chunk(&chunk)?,
                Row::Redriven(redriven) => {
                    group.redriven = redriven;
                    Key::Redriven
                }
            };
            ensure(own_key.encode() == key, "a row has the key of another")?;
        }
        ensure(rows.is_empty() || group.exists(), "the mode is not known")?;
        group.queue.changed.clear();
        Ok(group)
    }

    fn restore_counters(&mut self, counters: GroupCounters) -> Result<Key, Invalid> {
        let counts = counters.counts.unwrap_or_default();
        let v1::GroupCounts {
            rebalances,
            acked,
            redeliveries,
            dead_letters,
            expired,
            skipped,
        } = counts;
        let numbers = [
            rebalances,
            acked,
            redeliveries,
            dead_letters,
            expired,
            skipped,
        ];
        let is_sound = numbers.into_iter().all(is_counter)
            && counters.epoch.max(counters.lease_id) <= COUNTER_MAX;
        ensure(is_sound, "a counter is out of range")?;
        (self.epoch, self.lease_id, self.counts) = (counters.epoch, counters.lease_id, counts);
        self.deaths =
            u128::from(counters.earlier_deaths) << u64::BITS | u128::from(counters.deaths);
        Ok(Key::Counters)
    }

    fn restore_member(&mut self, stored: StoredMember) -> Result<Key, Invalid> {
        let id = stored.stream.clone().unwrap_or_default().member_id;
        ensure(!id.is_empty(), "a member has no id")?;
        let member = Member {
            until_ms: self.now.steady_ms + i64::from(stored.session_timeout_ms).max(GRACE_MS),
            revision: self.revisions.members,
            stored,
            ..Member::default()
        };
        self.members.insert(id.clone(), member);
        Ok(Key::Member(id))
    }

    fn restore_position(
        &mut self,
        stored: StoredPosition,
        names: &BTreeMap<u64, String>,
    ) -> Result<Key, Invalid> {
        let id = PartitionId::new(stored.topic_id, stored.partition);
        let topic = names
            .get(&stored.topic_id)
            .ok_or(Invalid("a partition has no topic"))?
            .clone();
        ensure(
            stored.offset.is_none_or(is_counter),
            "an offset is out of range",
        )?;
        if !stored.owner.is_empty() {
            let owner = self
                .members
                .get_mut(&stored.owner)
                .ok_or(Invalid("an owner is no member"))?;
            owner.partitions.insert(id);
            let until_ms = self.now.steady_ms + i64::from(owner.stored.revoke_timeout_ms);
            self.revoking
                .extend(stored.revoking.then_some((id, until_ms)));
        }
        self.partitions.insert(
            id,
            Partition {
                topic,
                stored,
                ..Partition::default()
            },
        );
        Ok(Key::Position(id))
    }

    fn restore_chunk(&mut self, chunk: &QueueChunk) -> Result<Key, Invalid> {
        let id = PartitionId::new(chunk.topic_id, chunk.partition);
        let is_aligned = is_counter(chunk.base_offset) && chunk.base_offset % CHUNK_RECORDS == 0;
        ensure(
            is_aligned && self.partitions.contains_key(&id),
            "records are in no partition",
        )?;
        ensure(!chunk.records.is_empty(), "a row has no records")?;
        // A wall clock that is behind makes no lease longer than it was when it was written.
        let passed_ms = self.now.wall_ms.saturating_sub(chunk.time_ms).max(0);
        for stored in &chunk.records {
            let at = (id, chunk.base_offset + i64::from(stored.index));
            let is_free = i64::from(stored.index) < CHUNK_RECORDS && self.queue.state(at).is_none();
            ensure(is_free, "a record has the offset of another")?;
            let record = Record {
                state: self.restored_state(stored, passed_ms)?,
                key: stored.key,
                size_bytes: stored.size_bytes,
                attempts: stored.attempts,
                due_ms: stored.due_ms.wrapping_add(chunk.time_ms),
                ttl_ms: stored.ttl_ms,
            };
            self.queue.insert(at, record);
        }
        Ok(Key::Chunk((id, chunk.base_offset)))
    }

    fn restored_state(&self, stored: &QueueRecord, passed_ms: i64) -> Result<State, Invalid> {
        let left_ms = stored
            .left_ms
            .saturating_sub(passed_ms)
            .clamp(0, DELAY_MS_MAX);
        Ok(match stored.state() {
            QueueState::Unspecified => return Err(Invalid("a record has no known state")),
            QueueState::Scheduled => State::Scheduled,
            QueueState::Blocked => State::Blocked,
            QueueState::Ready => State::Ready,
            QueueState::Cancelled => State::Cancelled,
            QueueState::Leased => State::Leased {
                lease: Lease {
                    holder: stored.holder,
                    id: stored.lease_id,
                },
                until_ms: self.now.steady_ms
                    + left_ms.max(GRACE_MS.min(self.config().lease_ms().into())),
            },
            QueueState::Delayed => State::Delayed {
                until_ms: self.now.steady_ms + left_ms,
            },
            QueueState::Dead => State::Dead(Box::new(Death {
                reason: stored.reason(),
                detail: stored.detail.clone(),
            })),
        })
    }
}
