//! Sends the records of a read, and tells those readers of its holes that need it.

use kelda_proto::v1::{
    ConsumeGap, ConsumeRecords, ConsumeResponse, StoredBatch, consume_response::Event,
};
use kelda_types::Offset;
use tonic::metadata::MetadataMap;

use super::{Stopped, Stream, pieces};
use crate::{convert, encoded::Encoded, records::Outgoing};

/// In every release, these libraries accept a hole between batches, and would report each gap as a loss. `connect-es` carries the
/// one for TypeScript. The Go library of releases 0.2 and 0.3 fails at a hole without a gap, and an unknown reader may.
const ACCEPT_HOLES: [&str; 4] = ["kelda-rust/", "kelda-python/", "kelda-java/", "connect-es/"];

/// Whether the sender of a request is known to need no gap before a hole.
pub(super) fn accepts_holes(metadata: &MetadataMap) -> bool {
    let agent = metadata.get("user-agent").and_then(|it| it.to_str().ok());
    agent.is_some_and(|agent| ACCEPT_HOLES.iter().any(|it| agent.contains(it)))
}

fn end_of(dense: &StoredBatch) -> i64 {
    dense.base_offset
        + dense
            .batch
            .as_ref()
            .map_or(0, |it| i64::from(it.record_count))
}

impl Stream {
    pub(super) async fn deliver_records(
        &mut self,
        index: usize,
        message: Outgoing,
    ) -> Result<(), Stopped> {
        let position = self.partitions[index].position;
        let has_holes = position.0 + message.amount.records < message.next_offset.0;
        if !(self.plan.announces_holes && has_holes) {
            return self.deliver_message(index, message).await;
        }
        for run in message.batches.chunk_by(|a, b| end_of(a) == b.base_offset) {
            self.announce_hole(index, run[0].base_offset).await?;
            let part = Outgoing {
                batches: run.to_vec(),
                next_offset: Offset(end_of(&run[run.len() - 1]).cast_unsigned()),
                ..Outgoing::default()
            };
            self.deliver_message(index, part).await?;
        }
        self.announce_hole(index, message.next_offset.into()).await
    }

    async fn announce_hole(&mut self, index: usize, to_offset: i64) -> Result<(), Stopped> {
        let partition = &mut self.partitions[index];
        let from_offset = convert::offset(partition.position);
        if to_offset <= from_offset {
            return Ok(());
        }
        partition.position = Offset(to_offset.cast_unsigned());
        let event = Some(Event::Gap(ConsumeGap {
            partition: partition.reader.partition().0,
            from_offset,
            to_offset,
            compacted: true,
            ..ConsumeGap::default()
        }));
        // It takes no room of its own: a stream must not wait for room while it holds that of its read.
        self.deliver(
            vec![Encoded::from(ConsumeResponse { event }).framed()],
            true,
        )
        .await
    }

    async fn deliver_message(&mut self, index: usize, message: Outgoing) -> Result<(), Stopped> {
        let partition = &mut self.partitions[index];
        partition.position = message.next_offset;
        let bounds = partition.reader.bounds();
        partition.end = bounds.end.max(message.next_offset);
        if message.records.is_empty() && message.batches.is_empty() {
            return Ok(());
        }
        let records = ConsumeRecords {
            partition: partition.reader.partition().0,
            records: Vec::new(),
            batches: Vec::new(),
            schema_version: self.reader.schema_version(&self.plan.topic),
            throttled_ms: self.throttled.take_ms(),
            next_offset: convert::offset(partition.position),
            end_offset: convert::offset(partition.end),
            end_age_ms: convert::milliseconds(partition.reader.age()),
            tombstone_horizon: convert::offset(partition.tombstone_horizon),
            log_start_offset: convert::offset(bounds.log_start),
        };
        // Only heartbeats tell how far the partitions without matches are, and that an idle one was trimmed.
        let replaces_heartbeat = self.plan.filter.is_empty() && !self.plan.checks_deletions;
        self.deliver(pieces::encode(records, message), replaces_heartbeat)
            .await
    }
}
