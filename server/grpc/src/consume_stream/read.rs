//! One read of a stream: it waits for quotas and for room, reads, and makes messages. It borrows nothing of its
//! stream, which sends heartbeats meanwhile.

use std::sync::Arc;

use kelda_admission::Answer;
use kelda_broker::{Cost, Error, PartitionReader, Reader, Throttle, Throttled};
use kelda_storage::Damage;
use kelda_types::{Amount, Offset};

use super::Stream;
use crate::{
    convert::{Format, READ_BYTES_DEFAULT},
    encoded::CONSUMED_RECORDS,
    records::{Outgoing, Wanted, of_matches, of_page, outgoing},
};

/// See the module.
pub(crate) struct Read {
    pub(crate) partition: PartitionReader,
    pub(crate) wanted: Wanted,
    /// That of a reader that must not miss a deletion.
    pub(crate) tombstone_horizon: Option<Offset>,
    /// Empty: none.
    pub(crate) filter: Arc<str>,
    /// A member of a consumer group reads from the nearest replica, and plain records from the cache of pages.
    pub(crate) is_for_member: bool,
    pub(crate) throttled: Arc<Throttled>,
    pub(crate) answer: Arc<Answer>,
    pub(crate) reader: Reader,
    pub(crate) throttle: Throttle,
}

impl Read {
    /// The next read of a stream's partition.
    pub(super) fn next(stream: &mut Stream, index: usize) -> Self {
        let partition = &stream.partitions[index];
        let to = partition.stop_at.unwrap_or(Offset(u64::MAX));
        Self {
            partition: partition.reader.clone(),
            wanted: Wanted {
                format: stream.plan.format,
                from: partition.position,
                to,
                field: CONSUMED_RECORDS,
                bytes_max: stream.plan.bytes_max,
                in_all: READ_BYTES_DEFAULT,
                // The end may lie within a batch.
                records_max: to.0 - partition.position.0,
            },
            tombstone_horizon: stream
                .plan
                .checks_deletions
                .then_some(partition.tombstone_horizon),
            filter: Arc::clone(&stream.plan.filter),
            is_for_member: false,
            throttled: Arc::clone(&stream.throttled),
            answer: Arc::clone(&stream.answer),
            reader: stream.reader.clone(),
            throttle: stream.throttle.clone(),
        }
    }

    pub(crate) async fn run(self) -> Result<Vec<Outgoing>, Error> {
        let Self {
            partition,
            wanted,
            answer,
            throttle,
            ..
        } = &self;
        let topic = &partition.topic().name;
        let mut room_min = 0;
        loop {
            throttle
                .pace_read(topic, Cost::NextRead, &self.throttled)
                .await;
            let wanted = within(*wanted, throttle.portion(topic));
            let reserved = partition.memory_for(wanted.bytes_max).max(room_min);
            let room = answer.reserve(reserved).await;
            let wanted = Wanted {
                bytes_max: room.limit(wanted.bytes_max),
                in_all: if room.is_lean() { 0 } else { wanted.in_all },
                ..wanted
            };
            let outgoing = self.read(wanted).await;
            // Also at damage, since a skip may pass a dropped tombstone too.
            if !matches!(outgoing, Err(Error::OffsetOutOfRange { .. })) {
                partition.check_deletions(wanted.from, self.tombstone_horizon)?;
            }
            let outgoing = outgoing?;
            let bytes = outgoing.iter().map(Outgoing::bytes).sum();
            if let Some(larger) = wanted.format.larger_room(bytes, reserved) {
                room_min = larger;
                continue;
            }
            let amount = Amount {
                records: outgoing.iter().map(|it| it.amount.records).sum(),
                bytes: outgoing.iter().map(|it| it.amount.bytes).sum(),
            };
            let scanned_bytes = outgoing.iter().map(|it| it.scanned_bytes).sum();
            // It is read again later: a stream that waits holds no room.
            if room.fits(bytes)
                && throttle
                    .deliver_scanned(topic, amount, scanned_bytes)
                    .is_err()
            {
                continue;
            }
            if answer.keep(&room, bytes) {
                return Ok(outgoing);
            }
        }
    }

    async fn read(&self, wanted: Wanted) -> Result<Vec<Outgoing>, Error> {
        if !self.filter.is_empty() {
            let size = Amount {
                records: wanted.records_max,
                bytes: wanted.bytes_max as u64,
            };
            let reading = self.partition.read_filtered(
                &self.filter,
                wanted.from..wanted.to,
                size,
                &self.throttle,
            );
            return Ok(vec![of_matches(
                &reading.await?,
                wanted.format,
                wanted.field,
            )]);
        }
        let (topic, number) = (self.partition.topic(), self.partition.partition());
        let from = wanted.from.into();
        let batches = match (self.is_for_member, wanted.format) {
            (false, _) => {
                self.partition
                    .read(wanted.from, wanted.to, wanted.bytes_max)
                    .await?
            }
            (true, Format::Batches) => self.partition.read_nearby(from, wanted.bytes_max).await?,
            (true, _) => {
                let page = self.partition.page(from).await?;
                return Ok(vec![of_page(&page, wanted)]);
            }
        };
        outgoing(&batches, wanted, &self.reader)
            .await
            .ok_or_else(|| Error::CorruptData {
                topic: topic.name.clone(),
                partition: number,
                damage: Damage::Changed,
            })
    }
}

/// As much of `wanted` as a portion of the quotas allows.
fn within(wanted: Wanted, portion: Amount) -> Wanted {
    let bytes = usize::try_from(portion.bytes).unwrap_or(usize::MAX);
    let bytes_max = wanted.bytes_max.min(bytes);
    Wanted {
        bytes_max,
        in_all: wanted.in_all.min(bytes - bytes_max),
        records_max: wanted.records_max.min(portion.records),
        ..wanted
    }
}
