//! The schemas of topics (ADR 0050). A descriptor set is stored once, under its hash, and goes with the last version that has it.
//!
//! Descriptor sets are only bytes here. The proposer compiles and compares them, so no replica's outcome depends on a library.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use kelda_proto::{
    internal::v1::{
        CatalogSchema, CatalogSchemaVersion, DescriptorSet, catalog_command::SetSchema,
    },
    limits::SCHEMA_VERSIONS_MAX,
    v1::{SchemaSummary, ValidationMode},
};
use prost::Message as _;
use rpds::RedBlackTreeMapSync;

use super::{Catalog, Change, Rejection, Topic};

/// Most bytes of the descriptor sets of a topic's versions. One request restores them all.
pub const TOPIC_SCHEMA_BYTES_MAX: usize = 8 << 20;
/// Most bytes that all schemas add to a snapshot.
pub const CLUSTER_SCHEMA_BYTES_MAX: usize = 32 << 20;
/// First byte of the key of a row with a `DescriptorSet`; its hash follows. No topic's name starts with it.
pub const DESCRIPTOR_SET_ROW: u8 = 3;

const HASH_BYTES: usize = 32;
/// A version, a descriptor set and a topic's schema each count for this beside their content: more than their framing takes.
const OVERHEAD_BYTES: usize = 64;

/// The descriptor sets of all topics. A clone shares them with the original.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct DescriptorSets {
    /// Each with the number of versions that have it.
    by_hash: RedBlackTreeMapSync<Bytes, (Bytes, usize)>,
    /// Counts against [`CLUSTER_SCHEMA_BYTES_MAX`].
    bytes: usize,
}

impl Topic {
    /// The schema in force, if it has one.
    pub fn current_schema(&self) -> Option<&SchemaSummary> {
        let schema = self.schema.as_ref()?;
        schema
            .current
            .as_ref()
            .filter(|_| !schema.versions.is_empty())
    }

    /// Number of the newest version of its schema; 0: it has none.
    pub fn schema_version(&self) -> i32 {
        self.current_schema().map_or(0, |it| it.version)
    }

    /// The versions of its schema with their descriptor sets, oldest first.
    pub fn schema_versions(&self) -> &[CatalogSchemaVersion] {
        self.schema.as_ref().map_or(&[], |it| &it.versions)
    }

    /// Counts the changes of its schema.
    pub fn schema_revision(&self) -> u64 {
        self.schema.as_ref().map_or(0, |it| it.revision)
    }

    /// Whether it refuses records that do not fit a schema.
    pub fn enforces_schema(&self) -> bool {
        self.current_schema()
            .is_some_and(|it| it.validation() != ValidationMode::Count)
    }

    /// Its schema as it is stored, without the descriptor sets.
    pub fn schema_state(&self) -> Option<CatalogSchema> {
        let mut schema = self.schema.as_deref()?.clone();
        for version in &mut schema.versions {
            version.descriptor_set = Bytes::new();
        }
        Some(schema)
    }
}

impl Catalog {
    /// The rows of descriptor sets that came or went since `old`, if only these topics have changed. `None` deletes a row.
    pub fn descriptor_set_rows(
        &self,
        old: &Self,
        topics: &[&str],
    ) -> BTreeMap<Bytes, Option<Bytes>> {
        let topics = topics
            .iter()
            .flat_map(|name| [old.topic(name), self.topic(name)]);
        let mut rows = BTreeMap::new();
        for version in topics.flatten().flat_map(Topic::schema_versions) {
            let now = self.descriptor_sets.get(&version.sha256);
            if now.is_some() != old.descriptor_sets.by_hash.contains_key(&version.sha256) {
                let key = [&[DESCRIPTOR_SET_ROW][..], &version.sha256[..]].concat();
                rows.entry(Bytes::from(key))
                    .or_insert_with(|| now.map(|it| it.encode_to_vec().into()));
            }
        }
        rows
    }

    pub(super) fn set_schema(&mut self, set: &SetSchema) -> Result<Change, Rejection> {
        let (name, topic) = self.find(&set.name, set.topic_id)?;
        let schema = set
            .schema
            .as_ref()
            .ok_or(Rejection::Malformed("no schema"))?;
        if schema.revision.checked_sub(1) != Some(topic.schema_revision()) {
            return Err(Rejection::SchemaChanged);
        }
        let (name, mut topic) = (Arc::clone(name), topic.as_ref().clone());
        topic.schema = self
            .descriptor_sets
            .replace(topic.schema.as_deref(), Some(schema))?;
        self.put_topic(name, topic);
        Ok(Change::TopicUpdated)
    }
}

impl DescriptorSets {
    /// Replaces one topic's schema, or changes nothing. Returns the new one with all its descriptor sets.
    pub(super) fn replace(
        &mut self,
        old: Option<&CatalogSchema>,
        new: Option<&CatalogSchema>,
    ) -> Result<Option<Arc<CatalogSchema>>, Rejection> {
        let mut next = self.clone();
        // First, since the new one refers to descriptor sets of the old one.
        let new = new.map(|it| next.add(it.clone())).transpose()?;
        if let Some(old) = old {
            next.remove(old);
        }
        limited(next.bytes, CLUSTER_SCHEMA_BYTES_MAX)?;
        *self = next;
        Ok(new.map(Arc::new))
    }

    pub(super) fn state(&self) -> Vec<DescriptorSet> {
        self.by_hash.keys().filter_map(|it| self.get(it)).collect()
    }

    fn get(&self, sha256: &Bytes) -> Option<DescriptorSet> {
        Some(DescriptorSet {
            sha256: sha256.clone(),
            encoded: self.by_hash.get(sha256)?.0.clone(),
        })
    }

    fn add(&mut self, mut schema: CatalogSchema) -> Result<CatalogSchema, Rejection> {
        check(&schema)?;
        self.bytes += own_bytes(&schema);
        for version in &mut schema.versions {
            // Slices would keep all of the entry or snapshot that they came in.
            version.sha256 = Bytes::copy_from_slice(&version.sha256);
            let (encoded, users) = match self.by_hash.get(&version.sha256) {
                Some(known) => known.clone(),
                None if version.descriptor_set.is_empty() => {
                    return Err(Rejection::Malformed("unknown descriptor set"));
                }
                None => {
                    self.bytes += version.descriptor_set.len() + OVERHEAD_BYTES;
                    (Bytes::copy_from_slice(&version.descriptor_set), 0)
                }
            };
            version.descriptor_set = encoded.clone();
            self.by_hash
                .insert_mut(version.sha256.clone(), (encoded, users + 1));
        }
        let sizes = schema.versions.iter().map(|it| it.descriptor_set.len());
        limited(sizes.sum(), TOPIC_SCHEMA_BYTES_MAX)?;
        Ok(schema)
    }

    fn remove(&mut self, schema: &CatalogSchema) {
        self.bytes -= own_bytes(schema);
        for version in &schema.versions {
            let known = self.by_hash.get_mut(&version.sha256);
            let (encoded, users) = known.expect("it was added with its version");
            *users -= 1;
            if *users == 0 {
                self.bytes -= encoded.len() + OVERHEAD_BYTES;
                self.by_hash.remove_mut(&version.sha256);
            }
        }
    }
}

fn check(schema: &CatalogSchema) -> Result<(), Rejection> {
    let versions = &schema.versions;
    let newest = schema.current.as_ref().map(|it| it.version);
    let is_valid = versions.is_sorted_by(|a, b| a.version < b.version)
        && versions
            .iter()
            .all(|it| it.version > 0 && it.sha256.len() == HASH_BYTES)
        && versions.last().is_none_or(|it| Some(it.version) == newest);
    if !is_valid {
        return Err(Rejection::Malformed("versions of a schema do not fit"));
    }
    limited(versions.len(), SCHEMA_VERSIONS_MAX)
}

/// The bytes in the topic's row.
fn own_bytes(schema: &CatalogSchema) -> usize {
    let name = schema
        .current
        .as_ref()
        .map_or(0, |it| it.message_name.len());
    name + (schema.versions.len() + 1) * OVERHEAD_BYTES
}

fn limited(amount: usize, limit: usize) -> Result<(), Rejection> {
    if amount > limit {
        return Err(Rejection::SchemaLimitReached { limit });
    }
    Ok(())
}
