//! Finishes the transactions that were committed, as their homes would (ADR 0060), and names those that lack a share.
//!
//! A decision proves a commit. So does the receipt of a publish, if the home is lost or of another moment. All other stages are
//! dropped, so their inputs are delivered again.

use std::collections::{BTreeMap, BTreeSet};

use kelda_machine::{
    consumer_group::{ConsumerGroup, Now},
    partition::Partition,
    table::Table,
    transaction::format_id,
};
use kelda_proto::internal::v1::{
    BatchHeader, CatalogTopic, JobPlace, StageRow, StoredDecision, TableWrite, TransactionId,
    group_row::Row,
};
use kelda_storage::Part;

use super::{PartitionPlan, TornTransaction};
use crate::{Batch, table};

/// The number of each transaction's stage in a participant. 0: whichever it has, if any.
type Expected = BTreeMap<TransactionId, u64>;

/// See the module.
#[derive(Default)]
pub(super) struct Commits {
    /// By the old id of the topic, and the partition.
    partitions: BTreeMap<(u64, i32), Expected>,
    groups: BTreeMap<String, Expected>,
    /// Where a share of each transaction was published. The claim of a unique job needs that.
    published: BTreeMap<TransactionId, JobPlace>,
    /// The participants whose shares are lost.
    torn: BTreeMap<TransactionId, BTreeSet<String>>,
}

/// The part of one partition in the transactions.
pub(super) struct Shares<'a> {
    commits: &'a mut Commits,
    name: String,
    partition: i32,
    expected: Expected,
}

impl Commits {
    pub(super) fn note_decision(&mut self, decision: StoredDecision) {
        let id = decision.transaction.unwrap_or_default();
        let stages = decision.stages.unwrap_or_default();
        for receipt in stages.partitions {
            let place = receipt.place.unwrap_or_default();
            let expected = self.partitions.entry((place.topic_id, place.partition));
            expected.or_default().insert(id, receipt.stage);
        }
        for receipt in stages.groups {
            let expected = self.groups.entry(receipt.group).or_default();
            expected.insert(id, receipt.stage);
        }
    }

    pub(super) fn note_receipts(&mut self, partition: u32, machine: &Partition) {
        let partition = partition.cast_signed();
        for (id, offset) in receipts(&machine.snapshot().stages) {
            self.published.insert(id, JobPlace { partition, offset });
        }
    }

    pub(super) fn shares(&mut self, topic: &CatalogTopic, number: u32) -> Shares<'_> {
        let partition = number.cast_signed();
        let expected = self.partitions.remove(&(topic.id, partition));
        Shares {
            commits: self,
            name: format!("topic {}, partition {number}", topic.name),
            partition,
            expected: expected.unwrap_or_default(),
        }
    }

    /// Applies the committed stages of a consumer group to its rows. All partitions must come first.
    pub(super) fn publish_group(&mut self, group: &mut TableWrite, is_whole: bool, now: Now) {
        let expected = self.groups.remove(&group.group).unwrap_or_default();
        let (mut stages, mut last_number) = (Vec::new(), 0);
        for row in group.rows.iter().filter_map(table::decode) {
            match row {
                Row::Stage(it) => stages.push((it.number, it.transaction.unwrap_or_default())),
                Row::Counters(it) if is_whole => last_number = it.lease_id,
                _ => {}
            }
        }
        self.tear_unseen(&expected, last_number, &group_name(&group.group));
        // If outputs are lost, their input must come again.
        stages.retain(|(number, id)| {
            self.is_committed(&expected, *id, *number) && !self.torn.contains_key(id)
        });
        if stages.is_empty() {
            return;
        }
        stages.sort_unstable();
        if self.apply(group, &stages, now).is_none() {
            for (_, id) in stages {
                self.tear(id, &group_name(&group.group));
            }
        }
    }

    fn apply(
        &self,
        group: &mut TableWrite,
        stages: &[(u64, TransactionId)],
        now: Now,
    ) -> Option<()> {
        let mut table = Table::default();
        table.apply(group).ok()?;
        let mut machine = ConsumerGroup::restore(table.rows(&group.group)?, now, 0).ok()?;
        for (number, id) in stages {
            machine.publish(*id, *number, self.published.get(id).copied());
        }
        let changes = TableWrite {
            group: group.group.clone(),
            rows: machine.changes(),
        };
        table.apply(&changes).ok()?;
        *group = table.snapshot().writes.pop()?;
        Some(())
    }

    /// After the last consumer group.
    pub(super) fn finish(mut self) -> Vec<TornTransaction> {
        for (name, expected) in std::mem::take(&mut self.groups) {
            self.tear_unseen(&expected, 0, &group_name(&name));
        }
        let torn = |(id, lost)| TornTransaction {
            id: format_id(id),
            lost_shares: Vec::from_iter(lost),
        };
        self.torn.into_iter().map(torn).collect()
    }

    /// A stage with another number than the decided one is a late copy of a published stage.
    fn is_committed(&self, expected: &Expected, id: TransactionId, number: u64) -> bool {
        match expected.get(&id) {
            Some(decided) => [0, number].contains(decided),
            None => self.published.contains_key(&id),
        }
    }

    /// A participant numbers its stages in order, so it has never got those after its last one.
    fn tear_unseen(&mut self, expected: &Expected, last_number: u64, name: &str) {
        for (id, _) in expected.iter().filter(|(_, number)| **number > last_number) {
            self.tear(*id, name);
        }
    }

    fn tear(&mut self, id: TransactionId, name: &str) {
        self.torn.entry(id).or_default().insert(name.to_owned());
    }
}

impl Shares<'_> {
    /// The batches that must follow the records of `plan`, without their offsets and bytes. `machine` is that of the log's end.
    pub(super) fn due(
        &mut self,
        machine: Option<&Partition>,
        plan: &PartitionPlan,
    ) -> Vec<(TransactionId, Batch)> {
        let last_number = machine.map_or(0, |it| it.stage_counts().last_number);
        self.commits
            .tear_unseen(&self.expected, last_number, &self.name);
        let Some(machine) = machine.filter(|_| last_number > 0) else {
            return Vec::new();
        };
        let rows = machine.snapshot().stages;
        let done = BTreeMap::from_iter(receipts(&rows));
        for lost in plan.ranges.iter().filter(|it| it.cause.is_loss()) {
            let offsets = lost.start_offset.cast_signed()..lost.end_offset.cast_signed();
            for (id, _) in done.iter().filter(|(_, it)| offsets.contains(it)) {
                self.commits.tear(*id, &self.name);
            }
        }
        let mut stages = Vec::from_iter(machine.stages().filter(|it| {
            let id = it.transaction;
            !done.contains_key(&id) && self.commits.is_committed(&self.expected, id, it.number)
        }));
        // Other records could break the conditions that a lock guards.
        stages.sort_by_key(|it| (!it.locks_end && !it.locks_keys, it.number));
        let (mut batches, time_ms) = (Vec::new(), machine.append_time_ms());
        for id in stages.iter().map(|it| it.transaction) {
            // The entries that another replica has given may have published it, or not.
            if machine.next_offset().0 != plan.end_offset {
                self.commits.tear(id, &self.name);
                continue;
            }
            let own = rows.iter().filter(|it| it.transaction == Some(id));
            batches.extend(own.flat_map(|it| &it.batches).map(|staged| {
                let implied_ms = if staged.lacks_timestamps { time_ms } else { 0 };
                let header = BatchHeader {
                    record_count: staged.record_count,
                    max_timestamp_ms: staged.max_timestamp_ms.max(implied_ms),
                    source: staged.source,
                    ..BatchHeader::default()
                };
                let batch = Batch {
                    base_offset: 0,
                    append_time_ms: time_ms,
                    has_lost_row: false,
                    header,
                    part: Part::default(),
                    sparse: None,
                };
                (id, batch)
            }));
        }
        batches
    }

    /// For a log that is lost, or after which the old cluster has gone on. Nothing shows whether that has published the open shares.
    pub(super) fn leave(&mut self, machine: Option<&Partition>) {
        let last_number = machine.map_or(0, |it| it.stage_counts().last_number);
        self.commits
            .tear_unseen(&self.expected, last_number, &self.name);
        let rows = machine.map(|it| it.snapshot().stages).unwrap_or_default();
        let done = BTreeMap::from_iter(receipts(&rows));
        for stage in machine.into_iter().flat_map(Partition::stages) {
            let id = stage.transaction;
            if !done.contains_key(&id)
                && self.commits.is_committed(&self.expected, id, stage.number)
            {
                self.commits.tear(id, &self.name);
            }
        }
    }

    /// Notes where a batch of [`Shares::due`] is now; `None` if its bytes are lost.
    pub(super) fn note(&mut self, id: TransactionId, offset: Option<u64>) {
        let Some(offset) = offset.map(u64::cast_signed) else {
            return self.commits.tear(id, &self.name);
        };
        let partition = self.partition;
        let place = JobPlace { partition, offset };
        self.commits.published.entry(id).or_insert(place);
    }
}

/// The first offset of each transaction that a partition has published lately.
fn receipts(rows: &[StageRow]) -> impl Iterator<Item = (TransactionId, i64)> {
    rows.iter()
        .filter_map(|it| Some((it.transaction?, it.receipt?.base_offset)))
}

fn group_name(name: &str) -> String {
    format!("consumer group {name}")
}
