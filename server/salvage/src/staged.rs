//! Finds the bytes of published batches. A staged batch that no publish points at is never read.

use kelda_proto::internal::v1::{BatchHeader, PartitionCommand, partition_command::Command};
use kelda_storage::{Part, salvage::Log};
use kelda_types::LogIndex;

use crate::{Batch, Error, saved::command};

/// The entry that was read last.
#[derive(Default)]
pub(crate) struct Staged {
    index: Option<u64>,
    batches: Vec<(BatchHeader, Option<Part>)>,
}

impl Staged {
    /// Gives a published batch its bytes, and leaves any other as it is. `None`: they are lost.
    pub(crate) fn resolve(
        &mut self,
        log: &Log<'_>,
        mut batch: Batch,
    ) -> Result<Option<Batch>, Error> {
        let Some(source) = batch.header.source.take() else {
            return Ok(Some(batch));
        };
        if self.index.replace(source.index) != Some(source.index) {
            self.batches.clear();
            if let Some(entry) = log.entry_from(LogIndex(source.index))?
                && entry.head.id.index.0 == source.index
                && let Some(PartitionCommand {
                    command: Some(Command::Append(append)),
                }) = command(&entry)
            {
                self.batches
                    .extend(append.batches.into_iter().zip(entry.parts));
            }
        }
        let Some((header, Some(part))) = self.batches.get(source.part as usize) else {
            return Ok(None);
        };
        // Without extents, this may be a copy that another leader's entry has replaced.
        let fits = header.record_count == batch.header.record_count
            && part.bytes.len() == source.bytes as usize;
        (batch.header.compression, batch.header.lost) = (header.compression, header.lost);
        batch.part = part.clone();
        Ok(fits.then_some(batch))
    }
}
