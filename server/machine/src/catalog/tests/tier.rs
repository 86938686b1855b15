//! The marker of the store, copies of the cluster, and the objects of deleted topics.

use kelda_proto::internal::v1::catalog_command::{AdoptTier, ReportTier};

use super::raising::{knows, raise};
use super::*;
use crate::protocol::{FOURTH, THIRD};

fn report(node: u64, origin: u64, marker: u64) -> Command {
    Command::ReportTier(ReportTier {
        node,
        origin,
        marker,
        ..ReportTier::default()
    })
}

fn set_tiered(is_on: bool) -> Command {
    let config = TopicConfig {
        tiered: Some(is_on),
        ..TopicConfig::default()
    };
    update(1, "a", &[], config)
}

/// Applies commands, with a restart after each.
fn run(catalog: &mut Catalog, commands: impl IntoIterator<Item = Command>) {
    for command in commands {
        apply(catalog, command).unwrap();
        *catalog = Catalog::restore(catalog.state()).unwrap();
    }
}

/// Nodes 1 and 2 see the marker 7, and the topic `a` is tiered.
fn tiered() -> Catalog {
    let mut catalog = three_nodes();
    run(&mut catalog, (1..=3).map(|id| knows(id, THIRD)));
    run(&mut catalog, [raise(THIRD), create("a", &[&[1]])]);
    run(
        &mut catalog,
        [report(1, 1, 7), report(2, 2, 7), set_tiered(true)],
    );
    catalog
}

#[test]
fn nothing_is_stored_about_the_tier_until_all_nodes_know_it() {
    let mut catalog = three_nodes();
    let refused = apply(&mut catalog, report(1, 1, 7));
    assert_eq!(refused, Err(Rejection::ProtocolTooNew { protocol: 3 }));
    assert_eq!(catalog.state().tier, None);
}

#[test]
fn the_first_marker_counts_until_no_node_sees_it() {
    let mut catalog = tiered();
    run(&mut catalog, [report(1, 1, 0), report(3, 3, 8)]);
    assert_eq!(catalog.tier().marker, 7);
    run(
        &mut catalog,
        [report(2, 2, 0), report(3, 3, 8), Command::PinTier(7)],
    );
    assert_eq!(
        (catalog.tier().marker, catalog.tier().is_pinned),
        (8, false)
    );
}

#[test]
fn an_upload_binds_the_cluster_to_its_store_until_the_topic_is_deleted() {
    let mut catalog = tiered();
    run(&mut catalog, [Command::PinTier(7), set_tiered(false)]);
    run(
        &mut catalog,
        [report(1, 1, 0), report(2, 2, 0), report(1, 1, 8)],
    );
    assert_eq!(catalog.tier().marker, 7);
    run(&mut catalog, [delete(1, "a"), report(1, 1, 8)]);
    assert_eq!(catalog.tier().marker, 8);
    assert!(catalog.tier().deleted_topics.is_empty());
}

#[test]
fn a_cluster_that_has_never_uploaded_has_nothing_to_delete() {
    let mut catalog = tiered();
    run(&mut catalog, [delete(1, "a")]);
    assert!(catalog.tier().deleted_topics.is_empty());
}

#[test]
fn a_deleted_topic_is_remembered_only_if_it_was_tiered() {
    for deletion in [delete(1, "a"), take_back(1, "a")] {
        let mut catalog = tiered();
        run(
            &mut catalog,
            [Command::PinTier(7), set_tiered(false), deletion],
        );
        run(&mut catalog, [create("a", &[&[1]]), delete(2, "a")]);
        assert_eq!(catalog.tier().deleted_topics, [1]);
        run(&mut catalog, [Command::ForgetTieredTopic(1)]);
        assert!(catalog.tier().deleted_topics.is_empty());
    }
}

#[test]
fn no_deleted_topic_is_forgotten_however_many_wait() {
    for (before, after) in [(39_999, 40_000), (40_000, 40_000)] {
        let mut catalog = tiered();
        run(&mut catalog, [Command::PinTier(7)]);
        catalog.change_tier(|tier| tier.deleted_topics = (2..).take(before).collect());
        let is_refused = apply(&mut catalog, delete(1, "a")).is_err();
        assert_eq!(catalog.topic("a").is_some(), is_refused);
        assert_eq!(is_refused, before == after);
        assert_eq!(catalog.tier().deleted_topics.len(), after);
    }
}

#[test]
fn a_principal_uses_up_only_its_own_share_of_deleted_topics() {
    let by = |deleter| {
        Command::DeleteTopic(DeleteTopic {
            name: "a".to_owned(),
            topic_id: 1,
            only_unopened: false,
            deleter,
        })
    };
    for (next, count, last) in [
        (vec![by(6)], 4001, 6),
        (vec![Command::ForgetTieredTopic(2), by(5)], 4000, 5),
    ] {
        let mut catalog = tiered();
        run(&mut catalog, [Command::PinTier(7)]);
        catalog.change_tier(|tier| {
            tier.deleted_topics = (2..4002).collect();
            tier.deleters = vec![5; 4000];
        });
        let refused = apply(&mut catalog, by(5));
        assert_eq!(refused, Err(Rejection::LimitReached { limit: 4000 }));
        run(&mut catalog, next);
        assert_eq!(catalog.tier().deleted_topics.len(), count);
        assert_eq!(catalog.tier().deleters[count - 1..], [last]);
    }
}

#[test]
fn a_copy_stays_one_through_restarts_and_joins_until_it_owns_the_store() {
    let mut catalog = tiered();
    assert!(!catalog.may_be_copy());
    run(
        &mut catalog,
        [report(1, 9, 7), report(1, 9, 7), report(3, 3, 7)],
    );
    let copies = catalog.tier().nodes.iter().map(|it| it.is_copy);
    assert!(copies.eq([true, false, true]));
    run(&mut catalog, [Command::OwnTier(7)]);
    assert!(!catalog.may_be_copy());
}

#[test]
fn a_recovered_cluster_is_a_copy_whose_new_topics_get_unused_folders() {
    let mut state = tiered().state();
    inherit_tier(&mut state, 5000);
    let mut catalog = Catalog::restore(state).unwrap();
    assert!(catalog.may_be_copy() && !catalog.is_tier_free());
    run(&mut catalog, [create("b", &[&[1]])]);
    assert_eq!(catalog.topic("a").unwrap().tier_id, 1);
    assert_eq!(catalog.topic("b").unwrap().id, TopicId(5000));
}

#[test]
fn an_adoption_ends_a_copy_and_replaces_a_marker_only_once() {
    let adopt = |marker| {
        let former_marker = 7;
        Command::AdoptTier(AdoptTier {
            former_marker,
            marker,
        })
    };
    let mut catalog = tiered();
    let refused = apply(&mut catalog, adopt(7));
    assert_eq!(refused, Err(Rejection::ProtocolTooNew { protocol: 4 }));
    run(&mut catalog, (1..=3).map(|id| knows(id, FOURTH)));
    run(&mut catalog, [raise(FOURTH), report(1, 9, 7), adopt(7)]);
    assert!(!catalog.may_be_copy());
    assert!(catalog.tier().nodes.iter().all(|it| it.sees_marker));
    run(&mut catalog, [adopt(8), adopt(9)]);
    let tier = catalog.tier();
    assert_eq!((tier.marker, tier.inherited_count), (8, 2));
    assert!(tier.nodes.iter().all(|it| !it.sees_marker));
}

fn at_store(node: u64, marker: u64, store: u64, incarnation: u64) -> Command {
    Command::ReportTier(ReportTier {
        node,
        origin: node,
        marker,
        store,
        incarnation,
    })
}

fn pinned_in_fourth() -> Catalog {
    let mut catalog = tiered();
    run(&mut catalog, (1..=3).map(|id| knows(id, FOURTH)));
    run(&mut catalog, [raise(FOURTH), Command::PinTier(7)]);
    catalog
}

#[test]
fn a_store_moves_from_the_first_report_of_a_copy_until_an_adoption() {
    let adopt = |marker| {
        Command::AdoptTier(AdoptTier {
            former_marker: 7,
            marker,
        })
    };
    let mut catalog = pinned_in_fourth();
    for (command, is_moving) in [
        (at_store(1, 7, 10, 0), false),
        (at_store(2, 7, 10, 0), false),
        // A mistyped location has no marker.
        (at_store(1, 0, 11, 0), false),
        (at_store(1, 7, 10, 0), false),
        (at_store(1, 7, 12, 0), true),
        (at_store(2, 7, 12, 0), true),
        (adopt(7), false),
        (at_store(2, 7, 0, 0), false),
        (at_store(3, 7, 13, 0), true),
        (adopt(7), false),
        (at_store(3, 7, 13, 0), false),
        (adopt(8), false),
        (at_store(1, 8, 14, 0), false),
        (at_store(2, 8, 14, 0), false),
    ] {
        run(&mut catalog, [command.clone()]);
        assert_eq!(catalog.tier().is_moving, is_moving, "{command:?}");
        let is_same_history = catalog.tier().inherited_count == 0;
        assert_eq!(is_same_history, catalog.tier().marker == 7);
    }
}

#[test]
fn different_paths_that_worked_before_the_upgrade_are_no_move() {
    let mut catalog = pinned_in_fourth();
    run(&mut catalog, [at_store(1, 7, 10, 0), at_store(2, 7, 11, 0)]);
    assert!(!catalog.tier().is_moving);
}

#[test]
fn only_the_first_report_of_a_later_start_changes_an_incarnation() {
    let (mut catalog, first, second) = (pinned_in_fourth(), (1 << 32) | 5, (2 << 32) | 1);
    for (reported, kept) in [
        (first, first),
        (first + 1, first),
        (0, first),
        (second, second),
        (first, second),
    ] {
        run(&mut catalog, [at_store(1, 7, 0, reported)]);
        assert_eq!(catalog.tier_node(NodeId(1)).unwrap().incarnation, kept);
    }
}
