//! Where a consumer is: what each message means for its positions, and how to resume from them.

use kelda_proto::position::Offsets;
use kelda_proto::v1::start_position::Position as Start;
use kelda_proto::v1::{
    self, Compression, ConsumeGap, ConsumeRequest, ConsumeResponse, LogRecord, PartitionStart,
    StartPosition, StoredBatch,
};
use kelda_proto::v1::{ConsumeRecords, ConsumeStarted, consume_response::Event as Message};
use kelda_proto::{batch, limits};
use prost::Message as _;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::{ConsumedRecord, Event, PartitionPosition};
use crate::error::Error;

/// An event takes no further batch once its decompressed records have this size. The broker counts compressed bytes, so one
/// message may unpack to gigabytes.
const DECOMPRESSED_BYTES_ENOUGH: usize = 4 << 20;

/// Position in a partition.
#[derive(Clone, Copy)]
struct Position {
    next_offset: u64,
    end_offset: u64,
    end_age: Duration,
    /// Where to stop, if the consumer does not follow: the end when the first stream started.
    stop_offset: u64,
    log_start_offset: u64,
}

impl Position {
    fn learn(&mut self, end_offset: u64, end_age: Duration) {
        self.end_offset = end_offset;
        self.end_age = end_age;
    }

    fn trim(&mut self, log_start_offset: u64) {
        self.log_start_offset = self.log_start_offset.max(log_start_offset);
    }

    /// A resumed stream may go beyond the stop. Those records are not given out, so the position must not pass them.
    fn advance(&mut self, next_offset: u64) {
        self.next_offset = self.next_offset.max(next_offset.min(self.stop_offset));
    }

    fn public(&self, partition: u32) -> PartitionPosition {
        PartitionPosition {
            partition,
            next_offset: self.next_offset,
            end_offset: self.end_offset,
            end_age: self.end_age,
        }
    }
}

/// Positions of a consumer, over all of its streams.
pub(super) struct Progress {
    follow: bool,
    /// Of the first stream: the positions mean nothing in another topic of the same name.
    topic_id: Option<u64>,
    partitions: BTreeMap<u32, Position>,
    /// The tombstone horizons; an absent one is 0. They seldom change, so a reader gets them with each event without a copy.
    pub(super) horizons: Arc<Offsets>,
    /// The batches of the last message that are not unpacked yet.
    rest: Option<ConsumeRecords>,
}

impl Progress {
    pub(super) fn new(follow: bool) -> Self {
        Progress {
            follow,
            topic_id: None,
            partitions: BTreeMap::new(),
            horizons: Arc::default(),
            rest: None,
        }
    }

    /// 0 until a stream has started.
    pub(super) fn topic_id(&self) -> u64 {
        self.topic_id.unwrap_or_default()
    }

    pub(super) fn has_started(&self) -> bool {
        self.topic_id.is_some()
    }

    pub(super) fn log_start_offset(&self, partition: u32) -> u64 {
        let position = self.partitions.get(&partition);
        position.map_or(0, |it| it.log_start_offset)
    }

    pub(super) fn positions(&self) -> Vec<PartitionPosition> {
        self.partitions
            .iter()
            .map(|(partition, position)| position.public(*partition))
            .collect()
    }

    /// The last event, if a stream broke with nothing left to read.
    pub(super) fn ended(&self) -> Option<Event> {
        let started = !self.partitions.is_empty();
        let mut positions = self.partitions.values();
        (started && positions.all(|position| position.next_offset >= position.stop_offset)).then(
            || Event::End {
                positions: self.positions(),
            },
        )
    }

    /// The request of the next stream: `first` until one has started, then what is left from the positions on.
    pub(super) fn resume(&self, first: &ConsumeRequest) -> ConsumeRequest {
        if self.partitions.is_empty() {
            return first.clone();
        }
        let left = self
            .partitions
            .iter()
            .filter(|(_, position)| position.next_offset < position.stop_offset);
        let partitions = left.map(|(partition, position)| PartitionStart {
            partition: crate::topics::wire_partition(*partition),
            start: Some(StartPosition {
                position: Some(Start::Offset(position.next_offset.cast_signed())),
            }),
            end_offset: (position.stop_offset < position.end_offset)
                .then_some(position.stop_offset.cast_signed()),
            tombstone_horizon: Some(self.horizon(*partition).cast_signed()),
        });
        ConsumeRequest {
            partitions: partitions.collect(),
            // Those that were added meanwhile, too, and from their start.
            all_partitions: self.follow && (first.all_partitions || first.partitions.is_empty()),
            start: None,
            topic_id: self.topic_id,
            ..first.clone()
        }
    }

    /// A stream has started.
    pub(super) fn start(&mut self, started: ConsumeStarted) -> Result<(), Error> {
        self.topic_id.get_or_insert(started.topic_id);
        for position in started.positions {
            self.add(position)?;
        }
        Ok(())
    }

    /// Applies the ends that the first request names. It holds for every later stream, and for a broker that ignores them.
    pub(super) fn stop_early(&mut self, first: &ConsumeRequest) {
        for named in &first.partitions {
            if let Some(end) = named.end_offset
                && let Some(position) = self.partitions.get_mut(&named.partition.cast_unsigned())
            {
                position.stop_offset = position.stop_offset.min(end.cast_unsigned());
            }
        }
    }

    /// Keeps the saved horizons of the first request: its stream may break before it has reported missed deletions.
    pub(super) fn restore_horizons(&mut self, first: &ConsumeRequest) {
        for named in &first.partitions {
            if let Some(saved) = named.tombstone_horizon {
                let horizons = Arc::make_mut(&mut self.horizons);
                horizons.insert(named.partition.cast_unsigned(), saved.cast_unsigned());
            }
        }
    }

    /// Takes a partition on, or what a new stream knows of its end.
    fn add(&mut self, position: v1::PartitionPosition) -> Result<PartitionPosition, Error> {
        let end_age = age(position.end_age_ms);
        let (partition, next_offset, end_offset) = unsigned_position(position)?;
        let log_start_offset = unsigned(position.log_start_offset)?;
        if !self.partitions.contains_key(&partition) {
            self.raise_horizon(partition, position.tombstone_horizon)?;
        }
        let stop_offset = if self.follow { u64::MAX } else { end_offset };
        let position = self
            .partitions
            .entry(partition)
            .and_modify(|position| position.learn(end_offset, end_age))
            .or_insert(Position {
                next_offset,
                end_offset,
                end_age,
                stop_offset,
                log_start_offset,
            });
        position.trim(log_start_offset);
        Ok(position.public(partition))
    }

    /// The rest of the last message, which MUST be taken before the next one.
    pub(super) fn rest(&mut self) -> Option<ConsumeResponse> {
        let event = Some(Message::Records(self.rest.take()?));
        Some(ConsumeResponse { event })
    }

    /// Takes a message of a stream that has started.
    pub(super) fn take(&mut self, message: ConsumeResponse) -> Result<Option<Event>, Error> {
        match message.event {
            Some(Message::Records(records)) => self.records(records),
            Some(Message::Heartbeat(heartbeat)) => {
                self.move_to(heartbeat.positions)?;
                let positions = self.positions();
                Ok(Some(Event::Heartbeat { positions }))
            }
            Some(Message::Gap(gap)) => self.gap(gap),
            Some(Message::PartitionsAdded(added)) => {
                let positions = added
                    .positions
                    .into_iter()
                    .map(|position| self.add(position));
                let positions = positions.collect::<Result<_, _>>()?;
                Ok(Some(Event::PartitionsAdded { positions }))
            }
            Some(Message::End(end)) => {
                self.move_to(end.positions)?;
                let positions = self.positions();
                Ok(Some(Event::End { positions }))
            }
            Some(Message::Started(_)) => Err(Error::Protocol {
                detail: "a stream started twice",
            }),
            // An event of a later version.
            None => Ok(None),
        }
    }

    fn gap(&mut self, gap: ConsumeGap) -> Result<Option<Event>, Error> {
        let partition = unsigned(gap.partition.into())? as u32;
        let (from_offset, to_offset) = (unsigned(gap.from_offset)?, unsigned(gap.to_offset)?);
        let position = self.position(partition)?;
        if gap.compacted {
            position.advance(to_offset);
            return Ok(None);
        }
        // The broker may place the reader further back as well as further on.
        position.next_offset = to_offset;
        self.raise_horizon(partition, gap.tombstone_horizon())?;
        Ok(Some(Event::Gap {
            partition,
            from_offset,
            to_offset,
        }))
    }

    fn records(&mut self, message: ConsumeRecords) -> Result<Option<Event>, Error> {
        let partition = unsigned(message.partition.into())? as u32;
        let mut next_offset = unsigned(message.next_offset)?;
        let end_offset = unsigned(message.end_offset)?;
        let position = *self.position(partition)?;
        let wanted = position.next_offset..position.stop_offset;

        let mut records = Vec::with_capacity(message.records.len());
        for consumed in message.records {
            let offset = unsigned(consumed.offset)?;
            let record = consumed.record.unwrap_or_default();
            if wanted.contains(&offset) {
                records.push(ConsumedRecord { offset, record });
            }
        }
        let (mut batches, mut bytes) = (message.batches.into_iter(), 0);
        while bytes < DECOMPRESSED_BYTES_ENOUGH
            && let Some(stored) = batches.next()
        {
            bytes += unpack(&stored, &wanted, &mut records)?;
        }
        if let Some(next) = batches.as_slice().first() {
            next_offset = unsigned(next.base_offset)?;
            self.rest = Some(ConsumeRecords {
                records: Vec::new(),
                batches: batches.collect(),
                throttled_ms: 0,
                ..message
            });
        }
        self.raise_horizon(partition, message.tombstone_horizon)?;
        let position = self.position(partition)?;
        position.advance(next_offset);
        position.trim(unsigned(message.log_start_offset)?);
        position.learn(end_offset, age(message.end_age_ms));
        Ok((!records.is_empty()).then_some(Event::Records {
            partition,
            records,
            next_offset: position.next_offset,
            end_offset,
        }))
    }

    fn move_to(&mut self, positions: Vec<v1::PartitionPosition>) -> Result<(), Error> {
        for told in positions {
            let (partition, next_offset, end_offset) = unsigned_position(told)?;
            let position = self.position(partition)?;
            position.advance(next_offset);
            position.learn(end_offset, age(told.end_age_ms));
            position.trim(unsigned(told.log_start_offset)?);
            self.raise_horizon(partition, told.tombstone_horizon)?;
        }
        Ok(())
    }

    fn horizon(&self, partition: u32) -> u64 {
        self.horizons.get(&partition).copied().unwrap_or(0)
    }

    fn raise_horizon(&mut self, partition: u32, told: i64) -> Result<(), Error> {
        let told = unsigned(told)?;
        if told > self.horizon(partition) {
            Arc::make_mut(&mut self.horizons).insert(partition, told);
        }
        Ok(())
    }

    fn position(&mut self, partition: u32) -> Result<&mut Position, Error> {
        self.partitions.get_mut(&partition).ok_or(Error::Protocol {
            detail: "a message names a partition that the stream did not start with",
        })
    }
}

/// Unpacks a batch and adds those of its records that are wanted. Returns its size in memory if it was compressed, otherwise 0.
fn unpack(
    stored: &StoredBatch,
    wanted: &std::ops::Range<u64>,
    records: &mut Vec<ConsumedRecord>,
) -> Result<usize, Error> {
    let batch = stored.batch.as_ref().ok_or(Error::Protocol {
        detail: "a stored batch lacks its batch",
    })?;
    let unpacked = batch::unpack(batch, limits::DECOMPRESSED_BYTES_MAX)?;
    if batch::sparse::end_offset(stored).is_none() {
        return Err(Error::Protocol {
            detail: "the holes or times of a sparse batch do not fit its records",
        });
    }
    let size = |record: &LogRecord| record.encoded_len() + size_of::<ConsumedRecord>();
    let bytes = match batch.compression() {
        Compression::None | Compression::Unspecified => 0,
        _ => unpacked.iter().map(size).sum(),
    };
    records.reserve(unpacked.len());
    for ((offset, time_ms), mut record) in batch::sparse::places(stored).zip(unpacked) {
        let offset = unsigned(offset)?;
        if !wanted.contains(&offset) {
            continue;
        }
        record.timestamp_ms.get_or_insert(time_ms);
        records.push(ConsumedRecord { offset, record });
    }
    Ok(bytes)
}

/// An age as it is told; none is negative.
fn age(age_ms: i64) -> Duration {
    Duration::from_millis(u64::try_from(age_ms).unwrap_or_default())
}

fn unsigned_position(position: v1::PartitionPosition) -> Result<(u32, u64, u64), Error> {
    Ok((
        unsigned(position.partition.into())? as u32,
        unsigned(position.next_offset)?,
        unsigned(position.end_offset)?,
    ))
}

fn unsigned(value: i64) -> Result<u64, Error> {
    u64::try_from(value).map_err(|_| Error::Protocol {
        detail: "an offset or a partition is negative",
    })
}

#[cfg(test)]
mod tests;
