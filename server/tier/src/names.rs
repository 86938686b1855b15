//! The names of objects. `root` is the folder of a cluster.

use kelda_proto::internal::v1::TierObject;

/// This object lies beside the folders of the clusters, and tells `kelda backup` that the location is taken.
pub const LABEL: &str = "kelda-tier";
/// Its content is for people.
pub const LABEL_TEXT: &[u8] = b"Kelda keeps the only copy of the older records of tiered topics here. Do not delete, expire or archive them.\n";
/// How the name of a marker begins within its folder.
pub const MARKER_PREFIX: &str = "marker-";

/// The fields in the name of a segment or a page.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Name {
    pub is_page: bool,
    pub start_offset: u64,
    pub end_offset: u64,
    pub generation: u64,
    pub crc32c: u32,
}

/// Nodes that see this object have the same store.
pub fn marker(root: &str, id: &str) -> String {
    format!("{root}/{MARKER_PREFIX}{id}")
}

/// This object tells a cluster from its copies.
pub fn owner(root: &str) -> String {
    format!("{root}/owner")
}

/// This object says that two clusters have written to the folder. While it exists, neither deletes anything.
pub fn conflict(root: &str) -> String {
    format!("{root}/conflict")
}

/// This object has the number of a node's last start, so that the node notices its clone.
pub fn incarnation(root: &str, marker: u64, node: u64) -> String {
    format!("{root}/incarnation-{marker:016x}-{node}")
}

/// A node writes, reads and deletes this object to check the store.
pub fn probe(root: &str, node: u64) -> String {
    format!("{root}/probe-{node}")
}

/// The folder of a topic.
pub fn topic(root: &str, topic: u64) -> String {
    format!("{root}/{topic}")
}

/// The folder of a partition.
pub fn partition(root: &str, topic: u64, partition: u32) -> String {
    format!("{root}/{topic}/{partition}")
}

/// A segment or a page. The checksum keeps the late put of a deposed leader from replacing other content.
pub fn object(folder: &str, object: &TierObject) -> String {
    Name::from(object).in_folder(folder)
}

/// Sorts just before the objects that start at `offset`.
pub fn before(folder: &str, offset: u64) -> String {
    format!("{folder}/{offset:020}")
}

/// Nothing unless it is exactly the name of a segment or a page, with its folder.
pub fn parse(name: &str) -> Option<Name> {
    let (folder, file) = name.rsplit_once('/')?;
    let mut fields = file.split(['-', '.']);
    let found = Name {
        start_offset: fields.next()?.parse().ok()?,
        end_offset: fields.next()?.parse().ok()?,
        generation: fields.next()?.parse().ok()?,
        crc32c: u32::from_str_radix(fields.next()?, 16).ok()?,
        is_page: fields.next()? == "page",
    };
    (found.start_offset < found.end_offset && found.in_folder(folder) == name).then_some(found)
}

impl From<&TierObject> for Name {
    fn from(object: &TierObject) -> Self {
        Self {
            is_page: object.segment_count > 0,
            start_offset: object.start_offset,
            end_offset: object.end_offset,
            generation: object.generation,
            crc32c: object.crc32c,
        }
    }
}

impl Name {
    /// That of the catalog of the cluster that has written it.
    pub fn inherited_count(&self) -> u32 {
        (self.generation >> 32) as u32
    }

    pub(crate) fn in_folder(&self, folder: &str) -> String {
        let kind = if self.is_page { "page" } else { "segment" };
        format!(
            "{folder}/{:020}-{:020}-{}-{:08x}.{kind}",
            self.start_offset, self.end_offset, self.generation, self.crc32c
        )
    }
}
