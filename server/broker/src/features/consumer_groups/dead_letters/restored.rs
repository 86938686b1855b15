//! A restore or a recovery gives offsets out again, so a dead letter from before it may name another record. The queue has one
//! place for each offset, and would deliver only one of the two.

use std::time::{Duration, Instant};

use kelda_machine::consumer_group::PartitionId;
use kelda_proto::{
    internal::v1::RetriedLetter,
    v1::{DeadLetter, ErrorReason, LogRecord},
};
use kelda_types::access::{Operation, Resource};

use super::format::Letter;
use crate::{ConsumerGroupCaller, Error, Reader, may};

/// After so long a round compares no further dead letter.
const COMPARE_TIME: Duration = Duration::from_millis(500);

impl ConsumerGroupCaller<may::ManageGroup> {
    /// Ends `retried` before the first dead letter whose offset belongs to another record. It may also leave all but the first to
    /// the next round.
    pub(super) async fn keep_own_offsets(
        &self,
        letters: &[Letter],
        retried: &mut Vec<RetriedLetter>,
    ) -> Result<(), Error> {
        let (started, mut count) = (Instant::now(), 0);
        for (letter, it) in letters.iter().zip(retried.iter()) {
            if it.predates_restore {
                // The outcome tells of the record, and a caller can write dead letters.
                let source = || Resource::Topic(&letter.message.source_topic);
                let authorizer = self.proof.authorizer();
                if count == 0 {
                    authorizer.require(Operation::Consume, source()).await?;
                } else if started.elapsed() >= COMPARE_TIME
                    || !authorizer.allows(Operation::Consume, source())
                {
                    break;
                }
                let id = PartitionId::new(it.topic_id, it.partition);
                if !owns_offset(&self.reader, id, &letter.message).await? {
                    break;
                }
            }
            count += 1;
        }
        retried.truncate(count);
        Ok(())
    }
}

async fn owns_offset(reader: &Reader, id: PartitionId, letter: &DeadLetter) -> Result<bool, Error> {
    let offset = letter.source_offset;
    let page = match reader.page(&letter.source_topic, id, offset).await {
        // The log has nothing there that the queue could deliver. The coordinator keeps two dead letters of one offset apart.
        Err(error) if error.deleted().is_some() || error.is_corrupt() => return Ok(true),
        // The next records will get this offset.
        Err(error) if error.reason() == ErrorReason::OffsetOutOfRange => return Ok(false),
        page => page?,
    };
    let is_own = |it: LogRecord| {
        letter
            .record
            .as_ref()
            .is_some_and(|own| is_same_record(&it, own))
    };
    // A hole has nothing to deliver either.
    Ok(page
        .record_at(offset)
        .map(|it| it.decode())
        .is_none_or(is_own))
}

/// Whether they have all in common that a dead letter keeps.
pub(in crate::consumer_groups) fn is_same_record(a: &LogRecord, b: &LogRecord) -> bool {
    (&a.key, &a.value, &a.headers, a.timestamp_ms) == (&b.key, &b.value, &b.headers, b.timestamp_ms)
}
