//! Where a reader resumes, as text that the clients of all languages share.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use kelda_proto::position;
use kelda_proto::v1::{ConsumeRequest, PartitionStart, StartPosition};

use crate::error::Error;
use crate::topics::wire_partition;

/// Where a reader resumes. Its text is the topic id and the next offset of each partition, such as `7:0=120,1=88`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Position {
    /// Id of the topic. The offsets mean nothing in another topic of the same name.
    pub topic_id: u64,
    /// Offset of the next record, by partition.
    pub offsets: BTreeMap<u32, u64>,
}

impl Position {
    /// A request that reads `topic` from here. It reads the partitions that the position does not name from their first
    /// record, since they may be new; clear `all_partitions` to leave them out.
    pub fn request(&self, topic: &str) -> ConsumeRequest {
        let partitions = self.offsets.iter();
        let partitions = partitions.map(|(partition, offset)| PartitionStart {
            partition: wire_partition(*partition),
            start: Some(StartPosition::at(offset.cast_signed())),
            end_offset: None,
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
