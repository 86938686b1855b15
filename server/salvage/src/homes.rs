//! Recovers the homes of transactions. Only their schedules go into a new cluster: an idempotency key or a Kafka writer
//! could report records as committed that it lacks.

use std::collections::BTreeSet;

use kelda_machine::transaction::{DECISIONS, SCHEDULES};
use kelda_proto::internal::v1::{
    CatalogPartition, StoredDecision, StoredSchedule, TableRow, TableSnapshot, TransactionId,
};
use kelda_storage::salvage::Log;
use prost::Message;

use crate::{Error, table, target::Target};

/// One partition of the topic of transactions.
#[derive(Default)]
pub(crate) struct Home {
    table: TableSnapshot,
    pub(crate) is_whole: bool,
}

impl Home {
    /// Takes the first of these replicas that is whole, or otherwise the first.
    pub(crate) fn read<'a, 'b: 'a>(
        logs: impl IntoIterator<Item = &'a Log<'b>>,
    ) -> Result<Self, Error> {
        let mut damaged = None;
        for log in logs {
            let (table, is_whole) = table::replay(log)?;
            let home = Self { table, is_whole };
            if is_whole {
                return Ok(home);
            }
            damaged.get_or_insert(home);
        }
        Ok(damaged.unwrap_or_default())
    }

    /// Those of the transactions that it has committed, and not yet forgotten.
    pub(crate) fn decisions(&self) -> impl Iterator<Item = StoredDecision> {
        let rows = self.table.writes.iter().flat_map(|it| &it.rows);
        rows.filter_map(|row| decode(row, DECISIONS))
    }

    /// Whether it has committed any of these transactions.
    pub(crate) fn has_decided(&self, ids: &BTreeSet<TransactionId>) -> bool {
        let mut decided = self.decisions().filter_map(|it| it.transaction);
        decided.any(|id| ids.contains(&id))
    }

    /// Writes the schedules whose topic has an id in the new cluster.
    pub(crate) fn write(
        mut self,
        target: &Target,
        placed: &CatalogPartition,
        new_topic_id: impl Fn(u64) -> Option<u64>,
    ) -> Result<(), Error> {
        let convert = |row: &TableRow| {
            let mut stored: StoredSchedule = decode(row, SCHEDULES)?;
            (stored.topic_id, stored.catalog_version) = (new_topic_id(stored.topic_id)?, 0);
            Some(TableRow {
                key: row.key.clone(),
                value: Some(stored.encode_to_vec().into()),
            })
        };
        self.table.writes.retain_mut(|write| {
            write.rows = write.rows.iter().filter_map(convert).collect();
            !write.rows.is_empty()
        });
        if !self.table.writes.is_empty() {
            target.begin_group(placed.group, &self.table, &self.table, Vec::new())?;
        }
        Ok(())
    }
}

fn decode<M: Message + Default>(row: &TableRow, prefix: u8) -> Option<M> {
    let value = row.value.clone().filter(|_| row.key.starts_with(&[prefix]));
    M::decode(value?).ok()
}
