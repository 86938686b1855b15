//! Reads the base of a compacted partition.

use kelda_machine::compaction::Source;
use kelda_proto::internal::v1::{
    CarryRow, CompactionState, PartitionCommand, partition_command::Command,
};
use kelda_storage::{Entry, Error};
use kelda_types::{LogIndex, Offset};
use prost::Message as _;

use crate::PartitionGroup;

impl PartitionGroup {
    /// The state of its compaction, as far as this replica has applied it.
    pub fn compaction(&self) -> CompactionState {
        let partition = self.machine.partition();
        partition.compaction().cloned().unwrap_or_default()
    }

    /// Shows the rows of the base in ascending order, or none if this replica serves no base. The first ones may be trimmed.
    /// Nothing is applied meanwhile, so `read` must be quick, and must not call this group.
    pub fn with_carries<T>(&self, read: impl FnOnce(&[CarryRow]) -> T) -> T {
        self.machine.with_carries(read)
    }

    /// The carry that has an offset; `None` if this replica does not serve that offset from a base.
    pub async fn read_base(&self, offset: Offset) -> Result<Option<Source>, Error> {
        while let Some(row) = self.machine.carry_at(offset) {
            let index = LogIndex(row.index);
            let read = self
                .store()
                .read(index, LogIndex(row.index.saturating_add(1)), 0)
                .await;
            // The next base may have replaced it meanwhile.
            if self.machine.carry_at(offset) == Some(row) {
                let found = read?.pop().and_then(|entry| source(row, entry));
                return found.map(Some).ok_or_else(|| {
                    self.store().blame();
                    let group = self.store().id();
                    Error::Corrupt { group, index }
                });
            }
        }
        Ok(None)
    }
}

fn source(row: CarryRow, mut entry: Entry) -> Option<Source> {
    match PartitionCommand::decode(entry.header).ok()?.command? {
        Command::Carry(carry) if carry.lost => Some(Source::Lost(
            Offset(row.start_offset)..Offset(row.end_offset),
        )),
        Command::Carry(_) => Some(Source::Carry(row, entry.parts.pop()?.bytes)),
        _ => None,
    }
}
