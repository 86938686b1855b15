//! Recovers the schemas of a damaged catalog. A lost descriptor set costs its versions, but not their topics.

use std::collections::BTreeSet;

use bytes::Bytes;
use kelda_machine::catalog::DESCRIPTOR_SET_ROW;
use kelda_proto::internal::v1::{CatalogState, DescriptorSet};
use prost::Message as _;

/// Whether a row of the catalog has a descriptor set.
pub(crate) fn is_row(key: &[u8]) -> bool {
    key.first() == Some(&DESCRIPTOR_SET_ROW)
}

/// Adds the descriptor sets of these rows. The catalog ignores those that no topic has.
pub(crate) fn add_rows(state: &mut CatalogState, rows: &[(Bytes, Bytes)]) {
    let rows = rows.iter().filter(|(key, _)| is_row(key));
    let sets = rows.filter_map(|(_, row)| DescriptorSet::decode(row.clone()).ok());
    state.descriptor_sets.extend(sets);
}

/// Removes the versions whose descriptor set is lost. Without its newest one a topic has no schema, since an older one would
/// refuse good records.
pub(crate) fn remove_lost(state: &mut CatalogState) {
    let known: BTreeSet<_> = state.descriptor_sets.iter().map(|it| &it.sha256).collect();
    for schema in state.topics.iter_mut().filter_map(|it| it.schema.as_mut()) {
        let versions = &mut schema.versions;
        let has_newest = versions.last().is_some_and(|it| known.contains(&it.sha256));
        versions.retain(|it| has_newest && known.contains(&it.sha256));
    }
}

#[cfg(test)]
mod tests {
    use kelda_proto::internal::v1::{CatalogSchema, CatalogSchemaVersion, CatalogTopic};

    use super::*;

    fn topic(hashes: &[&'static str]) -> CatalogTopic {
        let version = |hash: &&'static str| CatalogSchemaVersion {
            sha256: (*hash).into(),
            ..Default::default()
        };
        let schema = CatalogSchema {
            versions: hashes.iter().map(version).collect(),
            ..Default::default()
        };
        CatalogTopic {
            schema: Some(schema),
            ..Default::default()
        }
    }

    #[test]
    fn a_lost_descriptor_set_costs_its_version_and_the_newest_costs_all() {
        let mut state = CatalogState {
            topics: vec![topic(&["lost", "kept"]), topic(&["kept", "lost"])],
            ..Default::default()
        };
        let kept = DescriptorSet {
            sha256: "kept".into(),
            encoded: "set".into(),
        };
        let row = (vec![DESCRIPTOR_SET_ROW].into(), kept.encode_to_vec().into());
        add_rows(&mut state, &[row]);
        remove_lost(&mut state);
        assert_eq!(state.topics, [topic(&["kept"]), topic(&[])]);
    }
}
