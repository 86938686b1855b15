//! Ids and states of restored topics.

use kelda_proto::{
    internal::v1::catalog_command::{AdvanceRestore, BeginRestore},
    v1::RestoreState::{Held, Released, Restoring},
};
use proptest::{collection::vec, prelude::*};

use super::*;
use crate::protocol::SECOND;

proptest! {
    #[test]
    fn a_restored_topic_gets_an_unused_id_and_its_state_moves_one_step_forward(
        restores in vec((0..3000_u64, vec(any::<bool>(), 0..5)), 1..6),
    ) {
        let mut catalog = Catalog::new();
        for id in [0, 1] {
            apply(&mut catalog, register(id, "a:1")).unwrap();
        }
        catalog.protocol = SECOND;
        let mut last_id = 0;
        for (source_topic_id, releases) in restores {
            let create = CreateTopic {
                name: "t".to_owned(),
                partitions: sets(&[&[1]]),
                ..CreateTopic::default()
            };
            let begin = Command::BeginRestore(BeginRestore {
                create: Some(create),
                restore_id: 7,
                source_topic_id,
                create_time_ms: 5,
                is_source_ahead: false,
            });
            apply(&mut catalog, begin.clone()).unwrap();
            let (before, topic) = (catalog.clone(), catalog.topic("t").unwrap().clone());
            prop_assert_eq!(apply(&mut catalog, begin), Err(Rejection::TopicExists));
            prop_assert_eq!(&catalog, &before);
            // The time of the command is 1000.
            prop_assert!(topic.id.0 > last_id.max(source_topic_id).max(999));
            prop_assert_eq!(topic.create_time_ms, 5);
            last_id = topic.id.0;
            let mut state = Restoring;
            for is_release in releases {
                let (from, to) = if is_release { (Held, Released) } else { (Restoring, Held) };
                let name = "t".to_owned();
                let advance = AdvanceRestore { name, topic_id: last_id, state: to.into() };
                apply(&mut catalog, Command::AdvanceRestore(advance)).unwrap();
                state = if state == from { to } else { state };
                let topic = catalog.topic("t").unwrap();
                prop_assert_eq!(topic.is_restoring(), state == Restoring);
                prop_assert_eq!(topic.is_held(), state != Released);
            }
            prop_assert_eq!(&Catalog::restore(catalog.state()).unwrap(), &catalog);
            apply(&mut catalog, delete(last_id, "t")).unwrap();
        }
    }
}

#[test]
fn a_source_that_is_ahead_moves_no_ids_and_still_differs_from_its_copy() {
    for (source_topic_id, expected) in [(SOURCE_ID_MAX + 1, 1000), (1000, 1001)] {
        let mut catalog = three_nodes();
        let create = CreateTopic {
            name: "t".to_owned(),
            partitions: sets(&[&[1]]),
            ..CreateTopic::default()
        };
        let begin = Command::BeginRestore(BeginRestore {
            create: Some(create),
            source_topic_id,
            is_source_ahead: true,
            ..BeginRestore::default()
        });
        catalog.protocol = crate::protocol::THIRD;
        let topic = TopicId(expected);
        assert_eq!(
            apply(&mut catalog, begin),
            Ok(Change::TopicCreated { topic })
        );
        assert_eq!(catalog.state().next_topic_id, expected + 1);
    }
}
