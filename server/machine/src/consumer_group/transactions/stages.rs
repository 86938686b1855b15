//! The stages of a consumer group, with an index of what they pin.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Buf as _, BufMut as _};
use kelda_proto::{
    internal::v1::{StagedDead, StagedOffset, StoredStage, TransactionId},
    v1::OffsetRange,
};
use prost::Message as _;

use crate::{
    Invalid,
    consumer_group::{ConsumerGroup, Key, PartitionId, Refusal, queue::At, rows::is_counter},
    ensure,
    table::Rows,
};

/// First byte of the key of a stage's row.
const KEY_NUMBER: u8 = 10;
/// Key and framing of a row.
const ROW_BYTES: usize = 40;
/// Most stages of a consumer group. A claim is compared with all of them.
const STAGES_MAX: usize = 4096;

#[derive(Clone, Debug, Default)]
pub(in crate::consumer_group) struct Stages {
    stages: BTreeMap<TransactionId, StoredStage>,
    size_bytes: usize,
    leased: BTreeSet<At>,
    dead: BTreeSet<At>,
    /// Several of Kafka's transactions may have an offset of one partition.
    partitions: BTreeSet<(PartitionId, TransactionId)>,
    /// The stages up to this number are older than the last assignment to one of Kafka's members, or than this coordinator.
    pub(in crate::consumer_group) last_inherited: u64,
    /// The number of forced recoveries, and that of the last stage that the last of them has kept.
    pub(in crate::consumer_group) recovered: (u32, u64),
    /// When the streams of these members hear of their transactions.
    pub(super) news: Option<(i64, BTreeSet<String>)>,
}

/// The transactions that have a stage in the consumer group with these rows. It decodes no row.
pub fn staged_transactions(rows: &Rows) -> impl Iterator<Item = TransactionId> {
    let later = rows.range(bytes::Bytes::from_static(&[KEY_NUMBER])..);
    later.map_while(|(key, _)| {
        let mut id = key.strip_prefix(&[KEY_NUMBER])?;
        Some(TransactionId {
            home: id.try_get_u32().ok()?,
            tenure: id.try_get_u64().ok()?,
            number: id.try_get_u64().ok()?,
        })
    })
}

pub(in crate::consumer_group) fn stage_key(id: TransactionId) -> Vec<u8> {
    let mut key = vec![KEY_NUMBER];
    key.put_u32(id.home);
    key.put_u64(id.tenure);
    key.put_u64(id.number);
    key
}

pub(super) fn acked(stage: &StoredStage) -> impl Iterator<Item = At> {
    stage.acks.iter().flat_map(|acks| {
        let id = PartitionId::new(acks.topic_id, acks.partition);
        acks.offsets.iter().map(move |offset| (id, *offset))
    })
}

pub(super) fn dead_at(dead: &StagedDead) -> At {
    (PartitionId::new(dead.topic_id, dead.partition), dead.offset)
}

pub(super) fn partition_of(offset: &StagedOffset) -> PartitionId {
    PartitionId::new(offset.topic_id, offset.partition)
}

/// Whether a range shares an offset with one of these ascending ones.
pub(super) fn overlaps(ranges: &[OffsetRange], range: OffsetRange) -> bool {
    let next = ranges.partition_point(|it| it.end_offset <= range.start_offset);
    ranges
        .get(next)
        .is_some_and(|it| it.start_offset < range.end_offset)
}

fn size_bytes(stage: &StoredStage) -> usize {
    stage.encoded_len() + ROW_BYTES
}

impl Stages {
    pub(in crate::consumer_group) fn get(&self, id: TransactionId) -> Option<&StoredStage> {
        self.stages.get(&id)
    }

    pub(in crate::consumer_group) fn iter(&self) -> impl Iterator<Item = &StoredStage> {
        self.stages.values()
    }

    pub(in crate::consumer_group) fn ids(&self) -> Vec<TransactionId> {
        self.stages.keys().copied().collect()
    }

    /// The pinned partitions in order, each once for each of its stages.
    pub(in crate::consumer_group) fn partitions(&self) -> impl Iterator<Item = PartitionId> {
        self.partitions.iter().map(|it| it.0)
    }

    pub(in crate::consumer_group) fn pins_partition(&self, id: PartitionId) -> bool {
        let mut later = self.partitions.range((id, TransactionId::default())..);
        later.next().is_some_and(|it| it.0 == id)
    }

    pub(in crate::consumer_group) fn pins_leased(&self, at: At) -> bool {
        self.leased.contains(&at)
    }

    pub(in crate::consumer_group) fn pins_dead(&self, at: At) -> bool {
        self.dead.contains(&at)
    }

    /// Whether a transaction redrives one of these dead letters.
    pub(in crate::consumer_group) fn pins_letters(
        &self,
        topic_id: u64,
        range: OffsetRange,
    ) -> bool {
        let mut redrives = self.iter().filter_map(|it| it.redriven.as_ref());
        redrives.any(|it| it.topic_id == topic_id && overlaps(&it.ranges, range))
    }

    pub(in crate::consumer_group) fn next_deadline_ms(&self) -> Option<i64> {
        self.news.as_ref().map(|it| it.0)
    }

    pub(super) fn insert(&mut self, stage: StoredStage) -> Key {
        let id = stage.transaction.unwrap_or_default();
        self.size_bytes += size_bytes(&stage);
        self.leased.extend(acked(&stage));
        self.dead.extend(stage.dead.iter().map(dead_at));
        self.partitions
            .extend(stage.offsets.iter().map(|it| (partition_of(it), id)));
        self.stages.insert(id, stage);
        Key::Stage(id)
    }

    pub(super) fn remove(&mut self, id: TransactionId) -> Option<StoredStage> {
        let stage = self.stages.remove(&id)?;
        self.size_bytes -= size_bytes(&stage);
        for at in acked(&stage) {
            self.leased.remove(&at);
        }
        for dead in &stage.dead {
            self.dead.remove(&dead_at(dead));
        }
        for offset in &stage.offsets {
            self.partitions.remove(&(partition_of(offset), id));
        }
        Some(stage)
    }
}

impl ConsumerGroup {
    /// Stages have a budget of their own: a queue that has filled its budget needs them to get rid of records.
    pub(super) fn check_stage_fits(
        &self,
        stage: &StoredStage,
        replaced: Option<&StoredStage>,
    ) -> Result<(), Refusal> {
        let all = &self.transactions;
        let budget = self.budget_for(all.size_bytes);
        let bytes = all.size_bytes - replaced.map_or(0, size_bytes) + size_bytes(stage);
        if bytes > budget {
            Err(Refusal::Limit {
                what: "bytes of open transactions",
                limit: budget,
            })
        } else if replaced.is_none() && all.stages.len() >= STAGES_MAX {
            Err(Refusal::Limit {
                what: "open transactions",
                limit: STAGES_MAX,
            })
        } else {
            Ok(())
        }
    }

    pub(in crate::consumer_group) fn restore_stage(
        &mut self,
        stage: StoredStage,
    ) -> Result<Key, Invalid> {
        let is_sound = |it: &StagedOffset| {
            self.partitions.contains_key(&partition_of(it))
                && (is_counter(it.offset) || (stage.is_classic && it.offset < 0))
        };
        ensure(
            stage.offsets.iter().all(is_sound),
            "a staged offset is in no partition",
        )?;
        self.transactions.last_inherited = self.lease_id;
        Ok(self.transactions.insert(stage))
    }
}
