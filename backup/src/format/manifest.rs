//! The manifest: JSON that names every object of one backup. A backup exists once its manifest does.

use std::{collections::BTreeMap, ops::Range};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use kelda_proto::{batch::crc32c, v1};
use prost::Message;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};
use serde_json::value::RawValue;

use super::{
    group::Group,
    names,
    segment::{Segment, holes},
};
use crate::{Damage, Error};

/// Rises with anything that an earlier version would drop or misread, in any object.
const FORMAT: u32 = 6;
/// A forced recovery without a survivor moves the start of a log ten times as far. No log grows that much between two backups.
const RESTART_OFFSETS_MIN: i64 = 100_000_000_000;

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Manifest {
    pub(crate) id: String,
    pub(crate) start_time_ms: i64,
    /// The digest of the cluster's id, which may itself be a secret. None before format 4, or if the node did not tell it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) cluster: Option<String>,
    /// The topics that were asked for, in ascending order. None: the whole cluster.
    pub(crate) selection: Vec<String>,
    pub(crate) topics: Vec<Topic>,
    /// Those of all schemas by their SHA-256, since many topics may share one.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) descriptor_sets: BTreeMap<String, Encoded<Bytes>>,
    pub(crate) groups: Vec<Group>,
    pub(crate) quotas: Vec<Encoded<v1::Quota>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) schedules: Vec<Encoded<v1::Schedule>>,
    /// Tokens and grants.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) access: Vec<Encoded<v1::AccessExport>>,
    pub(crate) gaps: Vec<Gap>,
    /// Partitions of `__groups` whose consumer groups are missing.
    pub(crate) damaged_group_partitions: Vec<i32>,
    /// Whether the consumer groups are those of the previous backup, since a partition of `__groups` was unavailable.
    pub(crate) groups_unavailable: bool,
    /// None before format 5, or if the cluster is not known to use transactions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) transactions: Option<Transactions>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Topic {
    pub(crate) name: String,
    pub(crate) source: Encoded<v1::Topic>,
    /// Oldest first, without their descriptor sets.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) schema_versions: Vec<Encoded<v1::SchemaVersion>>,
    /// In the order of their numbers.
    pub(crate) partitions: Vec<Partition>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Partition {
    pub(crate) log_start_offset: i64,
    pub(crate) end_offset: i64,
    /// In ascending order. The first may begin before the log start. Offsets in none of them were damaged.
    pub(crate) segments: Vec<Segment>,
    /// The id of the backup since which the log has lost records only at its start. Empty before format 4.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) since: String,
    /// That of the table's partition before the copy began. None before format 6, or if it has never accepted a loss.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) loss_accept_time_ms: Option<i64>,
}

/// What transactions did while a backup read the consumer groups and the ends of the partitions. In a cut, they are quiet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Transactions {
    Quiet,
    Committing,
}

/// Records that a backup lacks.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Gap {
    pub topic: String,
    pub partition: i32,
    pub start_offset: i64,
    /// The offset after the last.
    pub end_offset: i64,
    pub cause: GapCause,
}

/// Why a backup lacks records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum GapCause {
    /// They came after the previous backup, and were deleted before this one began.
    Missed,
    /// Retention or a trim deleted them while this one ran.
    Overtaken,
    /// A topic with `keep_until_settled` deleted them while this one ran, as a busy one does all the time.
    Settled,
    /// They could not be read.
    Damaged,
    /// The previous backup could not read them either, and has said so. A recovery leaves such a range for good.
    DamagedBefore,
    /// The partition could not be read, and is as in the previous backup. Its end is not known, so the gap ends at its start.
    Unavailable,
    /// Only in a restore up to a time: compaction may have removed some of them in favour of later records.
    #[serde(skip_deserializing)]
    Compacted,
}

/// A message of the contract in Base64, so that a new setting needs no code here.
#[derive(Debug)]
pub(crate) struct Encoded<M>(pub(crate) M);

/// The same in every format.
#[derive(Serialize, Deserialize)]
struct Envelope<'a> {
    format: u32,
    crc32c: u32,
    #[serde(borrow)]
    backup: &'a RawValue,
}

impl Manifest {
    pub(crate) fn encode(&self) -> Bytes {
        let backup = serde_json::value::to_raw_value(self).expect("it is plain data");
        let envelope = Envelope {
            format: self.format(),
            crc32c: crc32c(backup.get().as_bytes()),
            backup: &backup,
        };
        serde_json::to_vec(&envelope)
            .expect("it is plain data")
            .into()
    }

    /// The lowest format that holds it, so that earlier versions can read as many backups as possible.
    fn format(&self) -> u32 {
        let mut partitions = self.topics.iter().flat_map(|it| &it.partitions);
        let mut tokens = self.access.iter().flat_map(|it| &it.0.tokens);
        if partitions
            .clone()
            .any(|it| it.loss_accept_time_ms.is_some())
        {
            6
        } else if partitions.clone().any(|it| it.compacted_offset() > 0)
            || self.transactions.is_some()
            || tokens.any(|it| !it.scram_keys.is_empty())
            || !self.schedules.is_empty()
        {
            5
        } else if self.cluster.is_some() || partitions.any(|it| !it.since.is_empty()) {
            4
        } else if !self.descriptor_sets.is_empty() || self.groups.iter().any(|it| it.has_filter) {
            3
        } else if !self.access.is_empty() {
            2
        } else {
            1
        }
    }

    pub(crate) fn decode(id: &str, bytes: &[u8]) -> Result<Self, Error> {
        let object = names::manifest(id);
        let too_new = || Error::TooNew { id: id.to_owned() };
        let envelope: Envelope<'_> =
            serde_json::from_slice(bytes).map_err(|_| Damage::Malformed.of(&object))?;
        if envelope.format > FORMAT {
            return Err(too_new());
        }
        if crc32c(envelope.backup.get().as_bytes()) != envelope.crc32c {
            return Err(Damage::Checksum.of(&object));
        }
        // The bytes are as they were written, so a field that does not fit is one of a later version.
        let manifest: Self = serde_json::from_str(envelope.backup.get()).map_err(|_| too_new())?;
        let is_valid = |it: &Topic| it.is_valid() && manifest.schema_versions(it).is_some();
        // The checksum does not cover the format.
        let fits = envelope.format == manifest.format() && manifest.id == id;
        if !fits || !manifest.topics.iter().all(is_valid) {
            return Err(Damage::Malformed.of(&object));
        }
        Ok(manifest)
    }

    /// Whether a restore of all of it, or of less, may have only a part of some transaction.
    pub(crate) fn may_tear_transactions(&self, takes_all: bool) -> bool {
        let is_whole = takes_all && self.selection.is_empty() && self.is_complete();
        self.transactions
            .is_some_and(|it| it == Transactions::Committing || !is_whole)
    }

    /// False only if both clusters are known, and differ.
    pub(crate) fn may_be_of(&self, cluster: Option<&str>) -> bool {
        let both = self.cluster.as_deref().zip(cluster);
        both.is_none_or(|(own, other)| own == other)
    }

    pub(crate) fn topic(&self, name: &str) -> Option<&Topic> {
        self.topics.iter().find(|it| it.name == name)
    }

    /// The versions of a topic's schema with their descriptor sets. A decoded manifest lacks none.
    pub(crate) fn schema_versions(&self, topic: &Topic) -> Option<Vec<v1::SchemaVersion>> {
        let whole = |saved: &Encoded<v1::SchemaVersion>| {
            let mut version = saved.0.clone();
            version.schema.as_mut()?.descriptor_set =
                self.descriptor_sets.get(&version.sha256)?.0.clone();
            Some(version)
        };
        topic.schema_versions.iter().map(whole).collect()
    }

    /// All segments, with the names of their objects.
    pub(crate) fn segments(&self) -> impl Iterator<Item = (String, &Segment)> {
        let partitions = self.topics.iter().flat_map(Topic::folders);
        partitions.flat_map(|(folder, partition)| {
            let segments = partition.segments.iter();
            segments.map(move |it| (names::segment(&folder, it), it))
        })
    }

    /// The names and sizes of its consumer groups and segments.
    pub(crate) fn objects(&self) -> impl Iterator<Item = (String, u64)> {
        let groups = self.groups.iter();
        let groups = groups.map(|it| (names::group(&self.id, it.number), it.bytes));
        groups.chain(self.segments().map(|(name, it)| (name, it.bytes)))
    }

    /// Whether it has everything that the cluster had when it began, and still needed.
    pub(crate) fn is_complete(&self) -> bool {
        let is_loss = |gap: &Gap| {
            matches!(
                gap.cause,
                GapCause::Overtaken | GapCause::Damaged | GapCause::Unavailable
            )
        };
        !self.groups_unavailable
            && self.damaged_group_partitions.is_empty()
            && !self.gaps.iter().any(is_loss)
    }
}

impl Topic {
    /// Whether only a cluster that knows tables can restore it.
    pub(crate) fn is_table(&self) -> bool {
        self.source
            .0
            .config
            .is_some_and(|it| it.compact() || it.key_index())
            || self.partitions.iter().any(|it| it.compacted_offset() > 0)
    }

    /// Its partitions, with the folders of their segments.
    pub(crate) fn folders(&self) -> impl Iterator<Item = (String, &Partition)> {
        let folders = (0..).map(|number| names::partition(&self.source.0, number));
        folders.zip(&self.partitions)
    }

    fn is_valid(&self) -> bool {
        usize::try_from(self.source.0.partition_count) == Ok(self.partitions.len())
            && self.source.0.schema.as_ref().map(|it| it.version)
                == self.schema_versions.last().map(|it| it.0.version)
            && self.partitions.iter().all(Partition::is_valid)
    }
}

impl Partition {
    /// How many records it has from the log start on.
    pub(crate) fn records(&self) -> i64 {
        self.records_in(&(self.log_start_offset..self.end_offset))
    }

    /// See [`Segment::records_in`].
    pub(crate) fn records_in(&self, offsets: &Range<i64>) -> i64 {
        self.segments.iter().map(|it| it.records_in(offsets)).sum()
    }

    /// The end of its last sparse segment, or 0.
    pub(crate) fn compacted_offset(&self) -> i64 {
        let last = self.segments.iter().rfind(|it| it.sparse.is_some());
        last.map_or(0, |it| it.end_offset)
    }

    pub(crate) fn tombstone_horizon(&self) -> i64 {
        let sparse = self.segments.iter().filter_map(|it| it.sparse);
        sparse.map(|it| it.tombstone_horizon).fold(0, i64::max)
    }

    /// Whether it has no records, or retention or a trim has deleted them all in a log that now begins at `log_start_offset`.
    pub(crate) fn has_aged_out(&self, log_start_offset: i64) -> bool {
        self.segments.last().is_none_or(|last| {
            last.end_offset <= log_start_offset
                && log_start_offset - self.end_offset < RESTART_OFFSETS_MIN
        })
    }

    /// Whether it has every offset of an older copy of its log, but for those that retention or a trim has deleted.
    pub(crate) fn covers(&self, older: &Self) -> bool {
        if older.has_aged_out(self.log_start_offset) {
            return true;
        }
        let had = |hole: &Range<i64>| {
            let start = hole.start.max(older.log_start_offset);
            let at = older.segments.partition_point(|it| it.end_offset <= start);
            let next = older.segments.get(at);
            next.is_some_and(|it| it.start_offset.max(start) < hole.end)
        };
        let lacked = holes(&(self.log_start_offset..i64::MAX), &self.segments);
        self.log_start_offset < older.end_offset && !lacked.iter().any(had)
    }

    fn is_valid(&self) -> bool {
        let bounds = self
            .segments
            .iter()
            .flat_map(|it| [it.start_offset, it.end_offset]);
        (0..=self.end_offset).contains(&self.log_start_offset)
            && self
                .segments
                .iter()
                .all(|it| it.end_offset > self.log_start_offset)
            && [0]
                .into_iter()
                .chain(bounds)
                .chain([self.end_offset])
                .is_sorted()
    }
}

impl<M: Message> Serialize for Encoded<M> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&STANDARD.encode(self.0.encode_to_vec()))
    }
}

impl<'de, M: Message + Default> Deserialize<'de> for Encoded<M> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        let bytes = STANDARD.decode(text).map_err(D::Error::custom)?;
        let message = M::decode(bytes.as_slice()).map_err(D::Error::custom)?;
        // prost drops unknown fields, and a restore must not drop a setting in silence.
        if message.encoded_len() < bytes.len() {
            return Err(D::Error::custom("the message has an unknown field"));
        }
        Ok(Self(message))
    }
}
