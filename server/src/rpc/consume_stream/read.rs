//! One read of a consume stream: it waits for quotas and for room, reads, and makes messages. It borrows nothing of its
//! stream, which sends heartbeats meanwhile.

use std::sync::Arc;

use super::Stream;
use crate::{
    broker::{Broker, Cost, Error, PartitionReader, Throttled},
    middleware::Answer,
    rpc::{
        convert::READ_BYTES_DEFAULT,
        encoded::CONSUMED_RECORDS,
        records::{Outgoing, Wanted, outgoing},
    },
    storage::Damage,
    types::{Amount, Offset},
};

/// See the module.
pub(super) struct Read {
    reader: PartitionReader,
    wanted: Wanted,
    to: Offset,
    throttled: Arc<Throttled>,
    answer: Arc<Answer>,
    broker: Broker,
}

impl Read {
    /// The next read of a stream's partition.
    pub(super) fn next(stream: &mut Stream, index: usize) -> Self {
        let partition = &stream.partitions[index];
        Self {
            reader: partition.reader.clone(),
            wanted: Wanted {
                format: stream.plan.format,
                from: partition.position,
                field: CONSUMED_RECORDS,
                bytes_max: stream.plan.bytes_max,
                in_all: READ_BYTES_DEFAULT,
                records_max: u64::MAX,
            },
            to: partition.stop_at.unwrap_or(Offset(u64::MAX)),
            throttled: Arc::clone(&stream.throttled),
            answer: Arc::clone(&stream.answer),
            broker: stream.broker.clone(),
        }
    }

    pub(super) async fn run(self) -> Result<Vec<Outgoing>, Error> {
        let Self {
            reader,
            wanted,
            answer,
            broker,
            ..
        } = self;
        let topic = &reader.topic().name;
        loop {
            broker
                .pace_read(topic, Cost::NextRead, &self.throttled)
                .await;
            let wanted = within(wanted, broker.portion(topic));
            let room = answer.reserve(reader.room_for(wanted.bytes_max)).await;
            let wanted = Wanted {
                bytes_max: room.limit(wanted.bytes_max),
                in_all: if room.is_lean() { 0 } else { wanted.in_all },
                ..wanted
            };
            let batches = reader.read(wanted.from, self.to, wanted.bytes_max).await?;
            let outgoing = outgoing(&batches, wanted, &broker).await;
            let outgoing = outgoing.ok_or_else(|| Error::CorruptData {
                topic: topic.clone(),
                partition: reader.partition(),
                damage: Damage::Changed,
            })?;
            let bytes = outgoing.iter().map(Outgoing::bytes).sum();
            let amount = Amount {
                records: outgoing.iter().map(|it| it.amount.records).sum(),
                bytes: outgoing.iter().map(|it| it.amount.bytes).sum(),
            };
            // It is read again later: a stream that waits holds no room.
            if room.fits(bytes) && broker.deliver(topic, amount).is_err() {
                continue;
            }
            if answer.keep(&room, bytes) {
                return Ok(outgoing);
            }
        }
    }
}

/// As much of `wanted` as a portion of the quotas allows.
fn within(wanted: Wanted, portion: Amount) -> Wanted {
    let bytes = usize::try_from(portion.bytes).unwrap_or(usize::MAX);
    let bytes_max = wanted.bytes_max.min(bytes);
    Wanted {
        bytes_max,
        in_all: wanted.in_all.min(bytes - bytes_max),
        records_max: portion.records,
        ..wanted
    }
}
