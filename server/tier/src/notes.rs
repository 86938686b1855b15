//! Notes: small objects beside the segments, with the facts that a recovery needs when the disks are lost.
//!
//! ```text
//! message | checksum (4) | "KELDANT1"
//! ```

use bytes::{Buf as _, BufMut as _, Bytes};
use kelda_proto::batch::crc32c;
use prost::Message;

use crate::{Damage, ensure};

/// Its last byte is the version.
const MAGIC: &[u8] = b"KELDANT1";

/// What a note says.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// In a topic's folder: a `CatalogState` with only this topic and its descriptor sets.
    Topic,
    /// In a topic's folder: the topic was deleted. Its message is empty.
    Deleted,
    /// In a partition's folder: a `PartitionState` with only the log start.
    Start,
}

impl Kind {
    /// The name of a note. `inherited_count` is the catalog's, so that a later owner of the store replaces no note of an earlier one.
    pub fn name(self, folder: &str, inherited_count: u32) -> String {
        let word = match self {
            Self::Topic => "topic",
            Self::Deleted => "deleted",
            Self::Start => "start",
        };
        format!("{folder}/{word}-{inherited_count}")
    }
}

/// Nothing unless it is exactly the name of a note, with its folder.
pub fn parse(name: &str) -> Option<(Kind, u32)> {
    let (folder, file) = name.rsplit_once('/')?;
    let count = file.split_once('-')?.1.parse().ok()?;
    let mut kinds = [Kind::Topic, Kind::Deleted, Kind::Start].into_iter();
    Some((kinds.find(|it| it.name(folder, count) == name)?, count))
}

pub fn encode(message: &impl Message) -> Bytes {
    let mut bytes = message.encode_to_vec();
    bytes.put_u32(crc32c(&bytes));
    bytes.put_slice(MAGIC);
    bytes.into()
}

pub fn decode<M: Message + Default>(mut bytes: Bytes) -> Result<M, Damage> {
    let length = bytes.len().checked_sub(4 + MAGIC.len());
    let message = bytes.split_to(length.ok_or(Damage::Size)?);
    ensure(bytes.get_u32() == crc32c(&message), Damage::Checksum)?;
    ensure(bytes == MAGIC, Damage::Malformed)?;
    M::decode(message).map_err(|_| Damage::Malformed)
}

#[cfg(test)]
mod tests {
    use kelda_proto::internal::v1::PartitionState;

    use super::*;

    #[test]
    fn a_note_keeps_its_name_and_bytes_and_any_damage_shows() {
        assert_eq!(parse("c/7/0/start-3"), Some((Kind::Start, 3)));
        assert_eq!(parse("c/7/topic-0"), Some((Kind::Topic, 0)));
        assert_eq!(parse("c/7/deleted-0"), Some((Kind::Deleted, 0)));
        assert_eq!(parse("c/7/topic-03").or(parse("c/probe-1")), None);
        let state = PartitionState {
            log_start_offset: 5,
            ..PartitionState::default()
        };
        let bytes = encode(&state);
        let checksum = crc32c(&[0x10, 5]).to_be_bytes();
        assert_eq!(bytes, [&[0x10, 5], &checksum[..], b"KELDANT1"].concat());
        assert_eq!(decode(bytes.clone()), Ok(state));
        for at in 0..bytes.len() {
            let mut flipped = bytes.to_vec();
            flipped[at] ^= 1;
            assert!(decode::<PartitionState>(flipped.into()).is_err());
            assert!(decode::<PartitionState>(bytes.slice(..at)).is_err());
        }
    }
}
