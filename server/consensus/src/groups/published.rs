//! Reads batches, also those that a transaction has published: their bytes are in the entries that staged them.

use std::time::Duration;

use futures::FutureExt as _;
use kelda_machine::partition::Partition;
use kelda_proto::internal::v1::{PartitionCommand, partition_command::Command};
use kelda_storage::{BatchRead, Error};
use kelda_types::{LogIndex, Offset, OffsetRow};
use prost::Message as _;
use tokio::time::timeout;

use crate::PartitionGroup;

/// How long applied entries may take to show in the view.
const VIEW_TIMEOUT: Duration = Duration::from_secs(10);

impl PartitionGroup {
    /// Shows the applied state, which may be ahead of the view. Nothing is applied meanwhile, so `read` must be quick, and must
    /// not call this group.
    pub fn with_state<T>(&self, read: impl FnOnce(&Partition) -> T) -> T {
        read(&self.machine.partition())
    }

    /// As `RaftGroupStore::read_batches`. A published batch comes with the header, index and part of its staged entry.
    ///
    /// A replica that catches up may lack that entry. It then returns nothing, and its view no longer has these offsets.
    pub async fn read_batches(
        &self,
        from: Offset,
        to: Offset,
        bytes_max: usize,
    ) -> Result<Vec<BatchRead>, Error> {
        let batches = self.store().read_batches(from, to, bytes_max).await?;
        match batches.iter().any(|it| it.part.bytes.is_empty()) {
            // Boxed, so that it does not make every read larger.
            true => self.follow_pointers(batches, bytes_max).boxed().await,
            false => Ok(batches),
        }
    }

    async fn follow_pointers(
        &self,
        batches: Vec<BatchRead>,
        bytes_max: usize,
    ) -> Result<Vec<BatchRead>, Error> {
        let sources = sources(&batches, bytes_max);
        let rows: Vec<_> = sources.iter().copied().flatten().collect();
        let first_kept = self.machine.superseded().index;
        if let Some(row) = rows.iter().rfind(|row| row.index < first_kept) {
            // Nobody purges a stage before a committed trim, base or segment has replaced its records.
            let (end, mut views) = (row.end_offset(), self.watch());
            self.machine.hide_before(end);
            let hiding = views.wait_for(|view| view.keep_from.offset >= end);
            let is_hidden = matches!(timeout(VIEW_TIMEOUT, hiding).await, Ok(Ok(_)));
            return is_hidden.then(Vec::new).ok_or(Error::Closed);
        }
        let mut staged = match self.store().read_parts(&rows).await {
            // The batches before the damage are whole.
            Err(error) if error.is_corrupt() && sources.first() == Some(&None) => Vec::new(),
            read => read?,
        }
        .into_iter();
        let resolved = batches.into_iter().zip(sources);
        let resolved = resolved.map_while(|(batch, source)| match source {
            Some(_) => staged.next(),
            None => Some(batch),
        });
        Ok(resolved.collect())
    }
}

/// For each batch that fits into `bytes_max`, and at least one: its row with the place of its bytes, if they are elsewhere.
fn sources(batches: &[BatchRead], bytes_max: usize) -> Vec<Option<OffsetRow>> {
    let (mut sources, mut bytes) = (Vec::with_capacity(batches.len()), 0);
    for entry in batches.chunk_by(|a, b| a.row.index == b.row.index) {
        let empty = entry.iter().find(|it| it.part.bytes.is_empty());
        let command = empty.and_then(|it| PartitionCommand::decode(&*it.header).ok()?.command);
        let headers = match command {
            Some(Command::Append(append)) => append.batches,
            _ => Vec::new(),
        };
        for BatchRead { row, part, .. } in entry {
            let source = headers.get(row.part as usize).and_then(|it| it.source);
            bytes += source.map_or(part.bytes.len(), |it| it.bytes as usize);
            if bytes > bytes_max && !sources.is_empty() {
                return sources;
            }
            sources.push(source.map(|it| OffsetRow {
                index: LogIndex(it.index),
                part: it.part,
                ..*row
            }));
        }
    }
    sources
}
