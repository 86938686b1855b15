//! Versions of schemas, their shared descriptor sets, and their limits.

use std::collections::BTreeSet;

use kelda_proto::{
    internal::v1::{CatalogSchemaVersion, catalog_command::SetSchema},
    limits::SCHEMA_VERSIONS_MAX,
    v1::SchemaSummary,
};
use proptest::{collection::vec, prelude::*};
use prost::Message as _;

use super::*;
use crate::protocol::SECOND;

const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];

fn with_topics() -> Catalog {
    let mut catalog = three_nodes();
    catalog.protocol = SECOND;
    for name in NAMES {
        apply(&mut catalog, create(name, &[&[1]])).unwrap();
    }
    catalog
}

/// Gives a topic a version for each of `sets`, which is the byte that its hash and its descriptor set consist of.
fn command(catalog: &Catalog, name: &str, sets: &[u8], size: usize) -> Command {
    let topic = catalog.topic(name).unwrap();
    let version = |(version, set): (i32, &u8)| CatalogSchemaVersion {
        version,
        create_time_ms: -1,
        sha256: vec![*set; 32].into(),
        descriptor_set: vec![*set; size].into(),
    };
    let schema = CatalogSchema {
        revision: topic.schema_revision() + 1,
        current: Some(SchemaSummary {
            version: sets.len() as i32,
            ..SchemaSummary::default()
        }),
        versions: (1..).zip(sets).map(version).collect(),
    };
    Command::SetSchema(SetSchema {
        name: name.to_owned(),
        topic_id: topic.id.0,
        schema: Some(schema),
    })
}

fn set(catalog: &mut Catalog, name: &str, sets: &[u8], size: usize) -> Result<Change, Rejection> {
    let before = catalog.clone();
    apply(catalog, command(&before, name, sets, size)).inspect_err(|_| assert!(*catalog == before))
}

#[test]
fn a_change_needs_the_second_protocol_the_newest_revision_and_known_descriptor_sets() {
    let mut catalog = with_topics();
    let late = command(&catalog, "a", &[2], 9);
    set(&mut catalog, "a", &[1], 9).unwrap();
    assert_eq!(apply(&mut catalog, late), Err(Rejection::SchemaChanged));
    set(&mut catalog, "a", &[1, 1], 0).unwrap();
    assert_eq!(
        catalog.topic("a").unwrap().schema_versions()[1].descriptor_set,
        vec![1; 9]
    );
    assert!(matches!(
        set(&mut catalog, "a", &[1, 2], 0),
        Err(Rejection::Malformed(_))
    ));

    let mut state = catalog.state();
    state.descriptor_sets.clear();
    assert!(Catalog::restore(state).is_err());
    catalog.protocol = FIRST;
    assert_eq!(
        set(&mut catalog, "b", &[1], 9),
        Err(Rejection::ProtocolTooNew { protocol: SECOND })
    );
}

#[test]
fn schemas_fill_a_snapshot_up_to_their_limit_and_a_deleted_topic_makes_room() {
    let mut catalog = with_topics();
    let bytes_before = catalog.state().encoded_len();
    let full = |limit| Err(Rejection::SchemaLimitReached { limit });
    let (count, size) = (SCHEMA_VERSIONS_MAX, TOPIC_SCHEMA_BYTES_MAX);
    assert_eq!(set(&mut catalog, "a", &vec![0; count + 1], 1), full(count));
    assert_eq!(set(&mut catalog, "a", &[1, 2], size / 2 + 1), full(size));
    set(&mut catalog, "e", &vec![0; count], 1).unwrap();
    for (number, name) in (1..4).zip(NAMES) {
        set(&mut catalog, name, &[number], size).unwrap();
    }
    assert_eq!(
        set(&mut catalog, "d", &[4], size),
        full(CLUSTER_SCHEMA_BYTES_MAX)
    );
    let mut sizes = (0..size).rev().step_by(8 << 10);
    assert!(sizes.any(|size| set(&mut catalog, "d", &[4], size).is_ok()));
    assert!(catalog.state().encoded_len() - bytes_before <= CLUSTER_SCHEMA_BYTES_MAX);
    apply(&mut catalog, delete(1, "a")).unwrap();
    set(&mut catalog, "d", &[5], size).unwrap();
}

proptest! {
    #[test]
    fn rows_and_snapshots_have_exactly_the_descriptor_sets_in_use(
        steps in vec((0..3_usize, proptest::option::of(vec(0..5_u8, 0..4))), 1..12),
    ) {
        let mut catalog = with_topics();
        let (mut model, mut rows) = (BTreeMap::new(), BTreeMap::new());
        for (number, sets) in steps {
            let (name, old) = (NAMES[number], catalog.clone());
            if let Some(sets) = &sets {
                set(&mut catalog, name, sets, 3).unwrap();
            } else {
                apply(&mut catalog, delete(old.topic(name).unwrap().id.0, name)).unwrap();
                apply(&mut catalog, create(name, &[&[1]])).unwrap();
            }
            model.insert(name, sets.unwrap_or_default());
            rows.extend(catalog.descriptor_set_rows(&old, &[name]));

            let state = catalog.state();
            let stored = state.descriptor_sets.iter();
            let used: BTreeSet<_> = model.values().flatten().collect();
            prop_assert!(stored.clone().map(|it| &it.encoded[0]).eq(used));
            prop_assert!(stored.map(|it| it.encode_to_vec()).eq(rows.values().flatten().cloned()));
            prop_assert_eq!(&Catalog::restore(state).unwrap(), &catalog);
        }
    }
}
