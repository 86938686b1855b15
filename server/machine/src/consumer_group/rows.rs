//! A consumer group as rows of a table, and back.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{BufMut as _, Bytes};
use kelda_proto::{
    internal::v1::{
        GroupCounters, GroupRow, StoredMember, StoredPosition, TableRow, TransactionId,
        group_row::Row,
    },
    v1,
};
use kelda_types::COUNTER_MAX;
use prost::{Message as _, encoding};

use super::{
    Balance, ConsumerGroup, GRACE_MS, Member, Now, Partition, PartitionId, Revisions, classic,
    cooldowns::KeyId, queue::At, transactions::stage_key, unique::UniqueKey, views,
};
use crate::{Invalid, ensure, protocol, table::Rows};

/// Key of a row: a frozen number, then the fields, big-endian. A row refers only to rows with a lower number.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Key {
    Settings,
    Counters,
    Member(String),
    Position(PartitionId),
    Chunk(At),
    Redriven,
    History,
    Generation,
    ClassicMember(String),
    Stage(TransactionId),
    UniqueJob(UniqueKey),
    Cooldown(KeyId),
}

impl Key {
    pub(super) fn encode(&self) -> Bytes {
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
            Self::History => vec![7],
            Self::Generation => vec![8],
            Self::ClassicMember(id) => [&[9], id.as_bytes()].concat(),
            Self::Stage(id) => stage_key(*id),
            Self::UniqueJob((topic, hash)) => [&[13], &topic.to_be_bytes()[..], &hash[..]].concat(),
            Self::Cooldown((id, key)) => [&of_partition(14, id)[..], &key.to_be_bytes()].concat(),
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
    let generation = classic::stored_generation(rows);
    views::summary(&settings, rows.range(members).count(), &generation)
}

/// An encoded `GroupRow`. The generated code would measure each record of a chunk three times.
fn encode(row: Row) -> Bytes {
    const CHUNK_FIELD: u32 = 5;
    const RECORDS_FIELD: u32 = 5;
    const LEASED_RECORD_BYTES: usize = 56;

    let Row::Chunk(mut chunk) = row else {
        return GroupRow { row: Some(row) }.encode_to_vec().into();
    };
    let records = std::mem::take(&mut chunk.records);
    let mut body: Vec<u8> = Vec::with_capacity((records.len() + 1) * LEASED_RECORD_BYTES);
    chunk.encode_raw(&mut body);
    for record in &records {
        encoding::message::encode(RECORDS_FIELD, record, &mut body);
    }
    let mut value: Vec<u8> = Vec::with_capacity(encoding::bytes::encoded_len(CHUNK_FIELD, &body));
    encoding::bytes::encode(CHUNK_FIELD, &body, &mut value);
    value.into()
}

pub(super) fn decode(value: &Bytes) -> Result<Row, Invalid> {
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

/// Whether a row may have these counts.
pub fn are_counters(counts: v1::GroupCounts) -> bool {
    let v1::GroupCounts {
        rebalances,
        acked,
        redeliveries,
        dead_letters,
        expired,
        skipped,
        dropped,
        redeliveries_nacked,
        redeliveries_lease_expired,
        redeliveries_member_lost,
        redeliveries_released,
        redeliveries_redriven,
        damaged,
        filtered,
    } = counts;
    let numbers = [
        rebalances,
        acked,
        redeliveries,
        dead_letters,
        expired,
        skipped,
        dropped,
        redeliveries_nacked,
        redeliveries_lease_expired,
        redeliveries_member_lost,
        redeliveries_released,
        redeliveries_redriven,
        damaged,
        filtered,
    ];
    numbers.into_iter().all(is_counter)
}

/// Adds to a count, no further than a row allows.
pub(super) fn add_to_counter(counter: &mut i64, count: i64) {
    *counter = counter.saturating_add(count).min(COUNTER_MAX.cast_signed());
}

/// A row as a cluster of protocol version 1 takes it.
fn as_version_1(mut row: Row) -> Option<Row> {
    match &mut row {
        Row::Settings(_) | Row::Redriven(_) => {}
        Row::Counters(counters) => {
            let v1::GroupCounts {
                rebalances,
                acked,
                redeliveries,
                dead_letters,
                expired,
                skipped,
                ..
            } = counters.counts.unwrap_or_default();
            counters.counts = Some(v1::GroupCounts {
                rebalances,
                acked,
                redeliveries,
                dead_letters,
                expired,
                skipped,
                ..Default::default()
            });
            counters.wake_ms = None;
        }
        Row::Member(member) => member
            .description
            .iter_mut()
            .for_each(|it| it.topics = None),
        Row::Position(it) => {
            (
                it.lost_records,
                it.lost_end_offset,
                it.history_offset,
                it.reset_offset,
                it.summary,
            ) = Default::default();
        }
        Row::Chunk(chunk) => {
            for it in &mut chunk.records {
                (it.cause, it.failed_by, it.is_suspect, it.waited_ms) = Default::default();
            }
        }
        Row::History(_)
        | Row::Cooldown(_)
        | Row::Generation(_)
        | Row::ClassicMember(_)
        | Row::Stage(_)
        | Row::UniqueJob(_) => return None,
    }
    Some(row)
}

impl ConsumerGroup {
    /// Whether rows have changed since [`ConsumerGroup::changes`].
    pub fn has_changes(&self) -> bool {
        !self.changed.is_empty()
            || !self.queue.changed.is_empty()
            || !self.queue.cooldowns.changed.is_empty()
    }

    /// The rows that have changed since the last call, each once. They must be written together.
    pub fn changes(&mut self) -> Vec<TableRow> {
        self.revisions.progress += u64::from(self.has_changes());
        self.free_unique_keys();
        let unblocked = std::mem::take(&mut self.queue.unblocked);
        if !self.settings.is_version_2 {
            self.queue.changed.extend(unblocked);
        }
        let mut touched: Vec<_> = self.queue.changed.iter().map(|at| at.0).collect();
        touched.dedup();
        self.summarize(&touched);
        self.note_progress();
        let cooldowns = std::mem::take(&mut self.queue.cooldowns.changed);
        self.changed
            .extend(cooldowns.into_iter().map(Key::Cooldown));
        let chunks = std::mem::take(&mut self.queue.changed)
            .into_iter()
            .map(Key::Chunk);
        let keys = std::mem::take(&mut self.changed).into_iter().chain(chunks);
        self.usage.set_written_records(self.queue.len());
        keys.map(|key| {
            let row = self.row(&key).or_else(|| self.staged.row(&key));
            let row = if self.settings.is_version_2 {
                row
            } else {
                row.and_then(as_version_1)
            };
            let value: Option<Bytes> = row.map(encode);
            if let Key::Chunk(first) = key {
                self.usage.set_chunk(first, value.as_ref().map(Bytes::len));
            }
            TableRow {
                key: key.encode(),
                value,
            }
        })
        .collect()
    }

    /// Writes the fields of protocol version 2 from now on, if the cluster speaks it.
    pub(super) fn follow_protocol(&mut self, spoken: u32) {
        self.stores_stalls = spoken >= protocol::THIRD;
        if spoken < protocol::SECOND || self.settings.is_version_2 || !self.exists() {
            return;
        }
        self.settings.is_version_2 = true;
        self.changed
            .extend([Key::Settings, Key::Counters, Key::History]);
        self.changed
            .extend(self.members.keys().cloned().map(Key::Member));
        let ids: Vec<_> = self.partitions.keys().copied().collect();
        for id in &ids {
            if let Some(offset) = self.partitions[id].stored.offset {
                self.position_mut(*id).history_offset = offset;
            }
        }
        self.queue.rewrite_pasts();
        self.summarize(&ids);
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
                wake_ms: self.wake_ms,
                letter_offset: self.letter_offset,
                recovery_count: self.transactions.recovered.0,
                recovered_lease_id: self.transactions.recovered.1,
            }),
            Key::Member(id) => Row::Member(self.members.get(id)?.stored.clone()),
            Key::Position(id) => Row::Position(self.partitions.get(id)?.stored.clone()),
            Key::Chunk(first) => Row::Chunk(self.chunk(*first)?),
            Key::UniqueJob(key) => Row::UniqueJob(self.unique.row(key)?),
            Key::Cooldown(key) => Row::Cooldown(self.queue.cooldowns.row(*key)?),
            Key::Redriven => Row::Redriven(self.redriven.clone()),
            Key::History if self.history.ranges.is_empty() => return None,
            Key::History => Row::History(self.history.clone()),
            Key::Generation if !self.classic.is_used() => return None,
            Key::Generation => Row::Generation(self.classic.generation.clone()),
            Key::ClassicMember(id) => Row::ClassicMember(self.classic.stored_member(id)?),
            Key::Stage(id) => Row::Stage(self.transactions.get(*id)?.clone()),
        })
    }

    /// The consumer group of these rows; of none, one that does not exist. Its members are not connected yet.
    ///
    /// `revision` must be far from any that an earlier coordinator has sent to a member.
    pub fn restore<'a>(
        rows: impl IntoIterator<Item = (&'a Bytes, &'a Bytes)>,
        now: Now,
        revision: u64,
    ) -> Result<Self, Invalid> {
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
        let (mut names, mut restoring) = (BTreeMap::new(), BTreeSet::new());
        let mut rows = rows.into_iter().peekable();
        let is_new = rows.peek().is_none();
        for (key, value) in rows {
            let own_key = match decode(value)? {
                Row::Settings(settings) => {
                    let ids = settings.topic_ids.iter();
                    names.extend(ids.map(|(name, id)| (*id, name.clone())));
                    restoring.extend(settings.restoring_topic_ids.values().copied());
                    group.settings = settings;
                    Key::Settings
                }
                Row::Counters(counters) => group.restore_counters(counters)?,
                Row::Member(member) => group.restore_member(member)?,
                Row::UniqueJob(it) => group.unique.restore(it)?,
                Row::Cooldown(it) => group.queue.cooldowns.restore(it, now),
                Row::Generation(it) => group.classic.restore_generation(it, now),
                Row::ClassicMember(it) => group.classic.restore_member(it, now),
                Row::Stage(it) => group.restore_stage(it)?,
                Row::Position(it) if restoring.contains(&it.topic_id) => {
                    group.staged.put_position(it)
                }
                Row::Chunk(it) if restoring.contains(&it.topic_id) => {
                    let first = group.staged.put_chunk(it);
                    group.usage.set_chunk(first, Some(value.len()));
                    Key::Chunk(first)
                }
                Row::Position(position) => group.restore_position(position, &names)?,
                Row::Chunk(chunk) => {
                    let first = group.restore_chunk(&chunk)?;
                    group.usage.set_chunk(first, Some(value.len()));
                    Key::Chunk(first)
                }
                Row::History(history) => {
                    group.history = history;
                    Key::History
                }
                Row::Redriven(redriven) => {
                    group.redriven = redriven;
                    Key::Redriven
                }
            };
            ensure(own_key.encode() == key, "a row has the key of another")?;
        }
        ensure(is_new || group.exists(), "the mode is not known")?;
        group.activity.goes_on = !is_new;
        group.queue.unblock_first();
        group.queue.changed.clear();
        group.usage.set_written_records(group.queue.len());
        Ok(group)
    }

    fn restore_counters(&mut self, counters: GroupCounters) -> Result<Key, Invalid> {
        let counts = counters.counts.unwrap_or_default();
        let is_sound = are_counters(counts) && counters.epoch.max(counters.lease_id) <= COUNTER_MAX;
        ensure(is_sound, "a counter is out of range")?;
        (self.epoch, self.lease_id, self.counts) = (counters.epoch, counters.lease_id, counts);
        self.transactions.recovered = (counters.recovery_count, counters.recovered_lease_id);
        self.deaths =
            u128::from(counters.earlier_deaths) << u64::BITS | u128::from(counters.deaths);
        (self.wake_ms, self.letter_offset) = (counters.wake_ms, counters.letter_offset);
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
        self.index_expiry(&id);
        Ok(Key::Member(id))
    }

    pub(super) fn restore_position(
        &mut self,
        stored: StoredPosition,
        names: &BTreeMap<u64, String>,
    ) -> Result<Key, Invalid> {
        let id = PartitionId::new(stored.topic_id, stored.partition);
        let topic = names
            .get(&stored.topic_id)
            .ok_or(Invalid("a partition has no topic"))?
            .clone();
        let summary = stored.summary.unwrap_or_default();
        let numbers = [
            stored.offset(),
            stored.lost_records,
            stored.lost_end_offset(),
            summary.due_records,
            summary.due_offset,
        ];
        ensure(
            numbers.into_iter().all(is_counter),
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
                passed: Some(super::activity::passed(&stored)),
                stored,
                ..Partition::default()
            },
        );
        Ok(Key::Position(id))
    }
}
