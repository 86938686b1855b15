//! Puts steps of transactions into one entry.

use kelda_proto::internal::v1::{
    BatchHeader, PartitionCommand, StageGuard, StageStep, TransactionId,
    partition_command::{Append, Command},
    stage_step::Action,
};

use super::open::Stage;
use crate::{partition::Partition, times};

/// An entry under construction. `P` is a part, whose default is empty.
#[derive(Debug)]
pub struct StepEntry<P> {
    append: Append,
    parts: Vec<P>,
}

impl<P: Default> StepEntry<P> {
    /// Begins an entry with these fields of an `Append`.
    pub fn new(append_time_ms: i64, session_bytes_max: Option<u64>) -> Self {
        Self {
            append: Append {
                append_time_ms,
                session_bytes_max,
                ..Append::default()
            },
            parts: Vec::new(),
        }
    }

    /// Stages batches. A single one with a session extends the transaction's stage, and must come without locks.
    pub fn stage(
        &mut self,
        id: TransactionId,
        guard: StageGuard,
        batches: impl IntoIterator<Item = (BatchHeader, P)>,
    ) {
        self.push(id, Action::Stage(guard), batches);
    }

    /// Publishes the stage with this number, or with 0 any stage of the transaction. The machine rejects the step if the stage
    /// has other batches by then than `partition` shows.
    pub fn publish(&mut self, partition: &Partition, id: TransactionId, number: u64) {
        let time_ms = times::next(partition.append_time_ms(), self.append.append_time_ms);
        let stage = partition.stages.open.named(id, number);
        let pointers = stage.into_iter().flat_map(Stage::batches).map(|batch| {
            let implied_ms = if batch.lacks_timestamps { time_ms } else { 0 };
            let header = BatchHeader {
                record_count: batch.record_count,
                max_timestamp_ms: batch.max_timestamp_ms.max(implied_ms),
                source: batch.source,
                ..BatchHeader::default()
            };
            (header, P::default())
        });
        self.push(id, Action::Publish(number), pointers);
    }

    /// Drops any stage of the transaction.
    pub fn drop_stage(&mut self, id: TransactionId) {
        self.push(id, Action::Drop(true), []);
    }

    /// The batches of all steps so far.
    pub fn batch_count(&self) -> usize {
        self.parts.len()
    }

    /// The command and the parts of the entry.
    pub fn finish(mut self) -> (PartitionCommand, Vec<P>) {
        // Later offsets depend on every step, and storage keeps a second head only of an entry with parts.
        if self.parts.is_empty() && !self.append.steps.is_empty() {
            self.parts.push(P::default());
        }
        let command = Some(Command::Append(self.append));
        (PartitionCommand { command }, self.parts)
    }

    fn push(
        &mut self,
        id: TransactionId,
        action: Action,
        batches: impl IntoIterator<Item = (BatchHeader, P)>,
    ) {
        let mut batch_count = 0;
        for (header, part) in batches {
            self.append.batches.push(header);
            self.parts.push(part);
            batch_count += 1;
        }
        self.append.steps.push(StageStep {
            transaction: Some(id),
            batch_count,
            action: Some(action),
        });
    }
}
