//! Where a reader resumes, as text that the clients of all languages share.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use kelda_proto::position;
use kelda_proto::v1::{ConsumeRequest, PartitionStart, StartPosition};

use crate::error::Error;
use crate::topics::wire_partition;

/// Where a reader resumes. Its text is the topic id and the next offset of each partition, such as `7:0=120,1=88`.
///
/// For a compacted topic, save a [`Checkpoint`]: a position alone may fail with the reason `DeletionsMissed` although its reader
/// has missed nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Position {
    /// Id of the topic. The offsets mean nothing in another topic of the same name.
    pub topic_id: u64,
    /// Offset of the next record, by partition.
    pub offsets: BTreeMap<u32, u64>,
}

/// A [`Position`] with the tombstone horizons of its reader, by which the broker notices missed deletions. Its text is
/// `7:0=120~500,1=88`, and for a topic without compaction that of the position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checkpoint {
    position: Position,
    /// Only those beyond their offsets.
    horizons: position::Offsets,
}

impl Position {
    /// A position from pairs of a partition and its next offset.
    pub fn new(topic_id: u64, offsets: impl IntoIterator<Item = (u32, u64)>) -> Self {
        let offsets = offsets.into_iter().collect();
        Self { topic_id, offsets }
    }

    /// A request that reads `topic` from here. It reads the partitions that the position does not name from their first
    /// record, since they may be new; clear `all_partitions` to leave them out.
    pub fn request(&self, topic: &str) -> ConsumeRequest {
        let partitions = self.offsets.iter();
        let partitions = partitions.map(|(partition, offset)| PartitionStart {
            partition: wire_partition(*partition),
            start: Some(StartPosition::at(offset.cast_signed())),
            end_offset: None,
            tombstone_horizon: Some(0),
        });
        ConsumeRequest {
            topic: topic.to_owned(),
            topic_id: Some(self.topic_id),
            partitions: partitions.collect(),
            all_partitions: true,
            ..ConsumeRequest::default()
        }
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&position::text(self.topic_id, &self.offsets))
    }
}

impl FromStr for Position {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let (topic_id, offsets) = position::parse(text).ok_or(Error::Position)?;
        Ok(Self { topic_id, offsets })
    }
}

impl Checkpoint {
    pub(crate) fn new(position: Position, mut horizons: position::Offsets) -> Self {
        horizons.retain(|partition, horizon| position.offsets.get(partition) < Some(&*horizon));
        Checkpoint { position, horizons }
    }

    /// Its topic id and offsets.
    pub fn position(&self) -> &Position {
        &self.position
    }

    /// As [`Position::request`].
    pub fn request(&self, topic: &str) -> ConsumeRequest {
        let mut request = self.position.request(topic);
        for start in &mut request.partitions {
            if let Some(horizon) = self.horizons.get(&start.partition.cast_unsigned()) {
                start.tombstone_horizon = Some(horizon.cast_signed());
            }
        }
        request
    }
}

impl fmt::Display for Checkpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Position { topic_id, offsets } = &self.position;
        let text = position::text_with_horizons(*topic_id, offsets, &self.horizons);
        f.write_str(&text)
    }
}

impl FromStr for Checkpoint {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let (topic_id, offsets, horizons) =
            position::parse_with_horizons(text).ok_or(Error::Position)?;
        Ok(Self::new(Position { topic_id, offsets }, horizons))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_is_written_as_it_was_read_and_resumes_all_partitions() {
        let position: Position = "7:0=120,2=88".parse().expect("valid");
        assert_eq!(position.offsets, [(0, 120), (2, 88)].into());
        assert_eq!(position.to_string(), "7:0=120,2=88");
        let request = position.request("orders");
        assert!(request.all_partitions && request.start.is_none());
        assert_eq!(request.topic_id, Some(7));
        assert_eq!(request.partitions[1].partition, 2);
        assert_eq!(request.partitions[1].start, Some(StartPosition::at(88)));
    }

    #[test]
    fn a_checkpoint_keeps_the_horizons_that_are_beyond_their_offsets() {
        let checkpoint: Checkpoint = "7:0=120~500,1=88".parse().expect("valid");
        assert_eq!(checkpoint.to_string(), "7:0=120~500,1=88");
        let starts = checkpoint.request("users").partitions;
        let horizons = Vec::from_iter(starts.iter().map(|it| it.tombstone_horizon));
        assert_eq!(horizons, [Some(500), Some(0)]);
        for text in ["7:0=1~", "7:0=~2", "7:0=1~1", "7:0=1~2~3", "7:0=1~+2"] {
            assert_eq!(text.parse::<Checkpoint>(), Err(Error::Position), "{text}");
        }
    }

    #[test]
    fn any_other_text_is_refused() {
        let bad = [
            "", "7", "7:", ":0=1", "+7:0=1", "7:0=-1", "7:0=1,", "7: 0=1",
        ];
        let worse = ["7:1=1,0=1", "7:0=1,0=2", "7:0=9223372036854775808"];
        for text in bad.into_iter().chain(worse) {
            assert_eq!(text.parse::<Position>(), Err(Error::Position), "{text}");
        }
    }
}
