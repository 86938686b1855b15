//! The timers, limits and topics of Kafka's members.

use kelda_proto::limits::GROUP_MEMBERS_MAX;

use super::{classic_rig::*, *};
use crate::consumer_group::budget::BUDGET_MAX;

const HEARTBEAT: Action = Action::Heartbeat(true);

fn join(id: &str, topics: &str) -> Action {
    Action::Join(joining(id, topics, "x"))
}

fn replace(old_id: &str, id: &str, topics: &str) -> Action {
    Action::Join(ClassicJoin {
        replaced_id: old_id.to_owned(),
        ..joining(id, topics, "x")
    })
}

/// All subscribe to the same topics, and the first leads.
pub(super) fn stable(ids: &[&str], topics: &str) -> Rig {
    let mut rig = Rig::classic();
    for id in ids.iter().chain(&ids[..1]) {
        rig.serve("", -1, join(id, topics));
    }
    let sync = syncing(0, &rig.classic_members());
    ids.iter()
        .for_each(|id| rig.attempt(id, sync.clone()).unwrap());
    rig.commit();
    rig
}

/// Lets the rebalance timeout pass, while these members only send heartbeats.
fn dawdle(rig: &mut Rig, ids: &[&str]) {
    for _ in 0..5 {
        for id in ids {
            assert_ne!(rig.attempt(id, HEARTBEAT), Err(Refused::UnknownMember));
        }
        rig.wait(REBALANCE_MS / 5);
    }
}

fn ids(rig: &mut Rig) -> Vec<String> {
    rig.classic_members()
        .into_iter()
        .map(|it| it.member_id)
        .collect()
}

fn held_topics(rig: &Rig) -> String {
    BTreeSet::from_iter(rig.outline().topics())
        .into_iter()
        .collect()
}

#[test]
fn a_round_drops_late_members_unless_they_are_static() {
    let mut rig = stable(&["a", "b/1"], "t");
    assert_eq!(rig.serve("", -1, join("c", "t")), None);
    dawdle(&mut rig, &["a", "b/1"]);
    assert_eq!(ids(&mut rig), ["b/1", "c"]);
    assert_eq!(rig.generation().leader, "c");
}

#[test]
fn a_leader_that_sends_no_assignment_is_removed() {
    let mut rig = Rig::classic();
    rig.attempt("", join("a", "t")).unwrap();
    dawdle(&mut rig, &["a"]);
    assert_eq!(rig.generation().state(), ClassicState::Empty);
}

#[test]
fn a_static_member_restarts_without_a_rebalance_unless_its_topics_change() {
    let mut rig = stable(&["a/1", "b"], "t");
    let joined = rig.serve("", -1, replace("a/1", "a/2", "t")).unwrap();
    assert_eq!(joined.generation.unwrap().leader, "a/1");
    assert_eq!(rig.generation().leader, "a/2");
    assert_eq!(rig.attempt("b", HEARTBEAT), Ok(()));
    assert_eq!(rig.attempt("a/1", HEARTBEAT), Err(Refused::Fenced));
    assert_eq!(rig.group.describe().unwrap().partitions[0].member_id, "a/2");
    assert_eq!(rig.serve("", -1, replace("a/2", "a/3", "tu")), None);
    assert_eq!(rig.attempt("b", HEARTBEAT), Err(Refused::Rebalancing));
}

#[test]
fn a_late_join_does_not_fence_its_successor() {
    let mut rig = stable(&["a/1"], "t");
    rig.attempt("", replace("a/1", "a/3", "t")).unwrap();
    for late in [join("a/2", "t"), replace("a/1", "a/2", "t")] {
        let held = rig.serve("", -1, late).unwrap();
        assert_eq!(held.refusal(), Refused::InstanceHeld);
        assert_eq!(held.holder_id, "a/3");
        assert_eq!(rig.attempt("a/3", HEARTBEAT), Ok(()));
    }
}

#[test]
fn the_silence_before_a_load_counts_for_a_session() {
    let mut rig = stable(&["a", "b"], "t");
    rig.take_over(0);
    rig.group.follow(&rig.catalog);
    rig.group.backdate_classic_sessions(SESSION_MS - 2);
    rig.wait(1);
    assert_eq!(rig.attempt("a", HEARTBEAT), Ok(()));
    rig.wait(1);
    assert_eq!(ids(&mut rig), ["a"]);
}

#[test]
fn an_unused_member_id_is_not_stored_and_expires() {
    let mut rig = Rig::classic();
    let asking = ClassicJoin {
        requires_known_id: true,
        ..joining("a", "t", "x")
    };
    assert_eq!(
        rig.attempt("", Action::Join(asking)),
        Err(Refused::MemberIdRequired)
    );
    assert!(rig.write() == 0 && !rig.group.is_idle());
    rig.wait(rig.group.next_deadline_ms().unwrap());
    assert_eq!(
        rig.attempt("a", join("a", "t")),
        Err(Refused::UnknownMember)
    );
}

#[test]
fn a_topic_is_held_while_it_has_subscribers_or_offsets() {
    let mut rig = stable(&["a"], "tu");
    rig.attempt("a", committing("u", 3)).unwrap();
    rig.attempt("", leaving("a")).unwrap();
    rig.wait(CLEANUP_MS - 1);
    assert_eq!(held_topics(&rig), "tu");
    rig.wait(1);
    assert_eq!(held_topics(&rig), "u");

    rig.set_topics(&[("u", 2, 3)]);
    assert_eq!(rig.group.partitions().len(), 3);
    rig.set_topics(&[("u", 3, 3)]);
    assert_eq!(rig.stored_offset("u"), None);
    rig.wait(CLEANUP_MS);
    assert!(rig.rows().is_empty());
}

#[test]
fn a_consumer_group_that_names_its_topics_is_never_cleaned_up() {
    let mut rig = Rig::classic();
    rig.open(&terms(GroupMode::Log)).unwrap();
    rig.attempt("", join("a", "u")).unwrap();
    rig.wait(SESSION_MS);
    rig.wait(CLEANUP_MS);
    assert!(rig.group.is_idle());
    assert_eq!(held_topics(&rig), "tu");
}

#[test]
fn neither_retention_nor_a_hole_makes_up_an_offset() {
    let mut rig = stable(&["a"], "t");
    rig.group.observe(partition(0), 2..2);
    rig.group.pass_hole(partition(0), 2..5);
    rig.group.deleted(&deletion(2, 7));
    assert_eq!(
        (rig.stored_offset("t"), rig.group.counts().skipped),
        (None, 2)
    );
}

#[test]
fn a_commit_moves_back_only_when_its_gateway_confirms_it() {
    let mut rig = stable(&["a"], "t");
    for (at, result) in [
        (5, Ok(())),
        (5, Ok(())),
        (4, Err(Refused::Rewinds)),
        (-1, Err(Refused::Rewinds)),
    ] {
        let commit = ClassicOffsets {
            offsets: vec![offset("t", 0, at)],
            may_rewind: false,
            transaction: None,
        };
        assert_eq!(rig.attempt("a", Action::Commit(commit)), result);
        assert_eq!(rig.stored_offset("t"), Some(5));
    }
}

#[test]
fn classic_members_are_limited_in_number_and_size() {
    let mut rig = stable(&["a"], "t");
    let large = |bytes| {
        let mut join = joining("b", "t", "x");
        join.member.as_mut().unwrap().protocols[0].metadata = vec![0; bytes].into();
        Action::Join(join)
    };
    assert_eq!(
        rig.attempt("", large(BUDGET_MAX)),
        Err(Refused::TooManyMembers)
    );
    rig.group.advance(rig.now, TABLE_FULL_BYTES);
    assert_eq!(rig.attempt("", large(1 << 16)), Err(Refused::Full));
    assert_eq!(rig.attempt("a", committing("u", 1)), Err(Refused::Full));
    assert_eq!(rig.attempt("a", committing("t", 1)), Ok(()));
    assert_eq!(rig.attempt("a", HEARTBEAT), Ok(()));
    rig.pass(0);
    for number in 1..GROUP_MEMBERS_MAX {
        assert_eq!(rig.serve("", -1, join(&number.to_string(), "t")), None);
    }
    assert_eq!(
        rig.attempt("", join("b", "t")),
        Err(Refused::TooManyMembers)
    );
    assert_eq!(rig.attempt("a", join("a", "t")), Ok(()));
}
