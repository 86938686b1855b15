//! Short ways to say where to start, and what to delete. Also the text of a reader's position, such as `7:0=120,1=88`.

use std::{collections::BTreeMap, fmt::Write as _, str::FromStr};

use crate::v1::{
    Boundary, PartitionTrim, PartitionTrimPreview, StartPosition, partition_trim::Records,
    partition_trim_preview::Records as Previewed, start_position::Position,
};

/// An offset for each partition.
pub type Offsets = BTreeMap<u32, u64>;

/// The text of a position: the id of a topic, and the next offset of each partition.
pub fn text(topic_id: u64, offsets: &Offsets) -> String {
    text_with_horizons(topic_id, offsets, &Offsets::new())
}

/// As [`text`], with each tombstone horizon that is beyond its offset: `7:0=120~500,1=88`.
pub fn text_with_horizons(topic_id: u64, offsets: &Offsets, horizons: &Offsets) -> String {
    let mut text = format!("{topic_id}:");
    for (index, (partition, offset)) in offsets.iter().enumerate() {
        let comma = if index == 0 { "" } else { "," };
        write!(text, "{comma}{partition}={offset}").expect("a string takes any text");
        if let Some(horizon) = horizons.get(partition).filter(|it| *it > offset) {
            write!(text, "~{horizon}").expect("a string takes any text");
        }
    }
    text
}

/// As [`parse_with_horizons`], without the horizons.
pub fn parse(text: &str) -> Option<(u64, Offsets)> {
    parse_with_horizons(text).map(|(topic_id, offsets, _)| (topic_id, offsets))
}

/// Reads the topic id, the offsets and the horizons of a position. All fit the signed numbers of the contract.
pub fn parse_with_horizons(text: &str) -> Option<(u64, Offsets, Offsets)> {
    let (topic_id, entries) = text.split_once(':')?;
    let (mut offsets, mut horizons) = (Offsets::new(), Offsets::new());
    for entry in entries.split(',') {
        let (partition, place) = entry.split_once('=')?;
        // The wire has signed numbers.
        let partition = number::<i32>(partition)?.cast_unsigned();
        if offsets.range(partition..).next().is_some() {
            return None;
        }
        let mut numbers = place.splitn(2, '~').map(number::<i64>);
        let offset = numbers.next()??;
        offsets.insert(partition, offset.cast_unsigned());
        if let Some(horizon) = numbers.next() {
            let horizon = horizon.filter(|it| *it > offset)?;
            horizons.insert(partition, horizon.cast_unsigned());
        }
    }
    Some((number(topic_id)?, offsets, horizons))
}

/// Digits only: `parse` would take a sign.
fn number<T: FromStr>(text: &str) -> Option<T> {
    let is_plain = text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|_| is_plain)
}

impl StartPosition {
    /// An offset.
    pub fn at(offset: i64) -> Self {
        Position::Offset(offset).into()
    }

    /// The first record with this timestamp or a later one.
    pub fn at_time_ms(timestamp_ms: i64) -> Self {
        Position::TimestampMs(timestamp_ms).into()
    }

    /// The oldest record.
    pub fn earliest() -> Self {
        Position::Boundary(Boundary::Earliest.into()).into()
    }

    /// After the newest record.
    pub fn latest() -> Self {
        Position::Boundary(Boundary::Latest.into()).into()
    }
}

impl From<Position> for StartPosition {
    fn from(position: Position) -> Self {
        Self {
            position: Some(position),
        }
    }
}

impl PartitionTrim {
    /// The records below an offset.
    pub fn before(partition: i32, offset: i64) -> Self {
        Self {
            partition,
            records: Some(Records::BeforeOffset(offset)),
        }
    }

    /// All records that are there now.
    pub fn all(partition: i32) -> Self {
        Self {
            partition,
            records: Some(Records::All(true)),
        }
    }
}

impl From<PartitionTrim> for PartitionTrimPreview {
    fn from(trim: PartitionTrim) -> Self {
        Self {
            partition: trim.partition,
            records: trim.records.map(|records| match records {
                Records::BeforeOffset(offset) => Previewed::BeforeOffset(offset),
                Records::All(all) => Previewed::All(all),
            }),
        }
    }
}

impl From<PartitionTrimPreview> for PartitionTrim {
    fn from(trim: PartitionTrimPreview) -> Self {
        Self {
            partition: trim.partition,
            records: trim.records.map(|records| match records {
                Previewed::BeforeOffset(offset) => Records::BeforeOffset(offset),
                Previewed::All(all) => Records::All(all),
            }),
        }
    }
}
