//! The object of a consumer group: the pages of its export, each after its length.

use std::collections::BTreeSet;

use bytes::Bytes;
use kelda_proto::{DEAD_LETTER_SUFFIX, batch::crc32c, v1::GroupExport};
use prost::Message;
use serde::{Deserialize, Serialize};

use crate::Damage;

/// Describes the object of a consumer group.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Group {
    pub(crate) name: String,
    /// The topics that it names, or has a position in.
    pub(crate) topics: BTreeSet<String>,
    /// Names its object.
    pub(crate) number: usize,
    pub(crate) crc32c: u32,
    pub(crate) bytes: u64,
    /// Whether it has a filter, which a version before format 3 would drop.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_filter: bool,
}

impl Group {
    pub(crate) fn dead_letter_topic(&self) -> String {
        format!("{}{DEAD_LETTER_SUFFIX}", self.name)
    }

    /// Whether it has any state that belongs to this topic.
    pub(crate) fn uses(&self, topic: &str) -> bool {
        self.topics.contains(topic) || self.dead_letter_topic() == topic
    }
}

pub(crate) fn encode(name: &str, number: usize, pages: &[GroupExport]) -> (Group, Bytes) {
    let bytes = Vec::from_iter(pages.iter().map(Message::encode_length_delimited_to_vec)).concat();
    let named = pages
        .iter()
        .flat_map(|it| &it.topics)
        .flat_map(|it| &it.names);
    let read = pages
        .iter()
        .flat_map(|it| &it.partitions)
        .map(|it| &it.topic);
    let group = Group {
        name: name.to_owned(),
        topics: named.chain(read).cloned().collect(),
        number,
        crc32c: crc32c(&bytes),
        bytes: bytes.len() as u64,
        has_filter: pages.iter().any(|it| !it.filter.is_empty()),
    };
    (group, bytes.into())
}

pub(crate) fn decode(group: &Group, mut bytes: Bytes) -> Result<Vec<GroupExport>, Damage> {
    if crc32c(&bytes) != group.crc32c {
        return Err(Damage::Checksum);
    }
    let mut pages = Vec::new();
    while !bytes.is_empty() {
        let page = GroupExport::decode_length_delimited(&mut bytes);
        pages.push(page.map_err(|_| Damage::Malformed)?);
    }
    Ok(pages)
}
