//! What is stored is read as it was written.

use kelda_storage::Part;
use kelda_types::COUNTER_MAX;
use openraft::vote::leader_id_adv::CommittedLeaderId;
use proptest::prelude::*;

use super::*;

fn id(term: u64, leader: u64, index: u64) -> LogId {
    let node_id = NodeId(leader);
    LogId::new(CommittedLeaderId { term, node_id }, index)
}

fn a_number() -> impl Strategy<Value = u64> {
    prop_oneof![0..9u64, 0..=COUNTER_MAX, Just(COUNTER_MAX)]
}

fn a_log_id() -> impl Strategy<Value = LogId> {
    (a_number(), a_number(), a_number()).prop_map(|(term, leader, index)| id(term, leader, index))
}

/// Members that change: voters of before and after, and learners.
fn a_membership() -> impl Strategy<Value = Membership> {
    let voters = proptest::collection::btree_set(1..9u64, 1..5);
    let configs = proptest::collection::vec(voters, 1..3);
    let learners = proptest::collection::btree_set(1..9u64, 0..3);
    (configs, learners).prop_map(|(configs, learners)| {
        let configs: Vec<BTreeSet<NodeId>> = configs
            .into_iter()
            .map(|voters| voters.into_iter().map(NodeId).collect())
            .collect();
        let learners = learners.into_iter().map(NodeId);
        let all = configs.iter().flatten().copied().chain(learners);
        let member = |node: NodeId| Member {
            address: format!("node{node}:8946"),
        };
        let members: BTreeMap<_, _> = all.map(|node| (node, member(node))).collect();
        Membership::new(configs, members).expect("every voter is a member")
    })
}

fn a_stored_membership() -> impl Strategy<Value = StoredMembership> {
    (proptest::option::of(a_log_id()), a_membership())
        .prop_map(|(at, membership)| StoredMembership::new(at, membership))
}

fn a_payload() -> impl Strategy<Value = EntryPayload<Command, openraft::Membership<NodeId, Member>>>
{
    let command = (any::<Vec<u8>>(), any::<Vec<u8>>()).prop_map(|(header, part)| Command {
        header: header.into(),
        parts: vec![Part {
            bytes: part.into(),
            crc32c: 7,
        }],
        trace: Default::default(),
    });
    prop_oneof![
        Just(EntryPayload::Blank),
        command.prop_map(EntryPayload::Normal),
        a_membership().prop_map(EntryPayload::Membership),
    ]
}

proptest! {
    #[test]
    fn entries_keep_their_payload_and_all_configurations_of_a_change(
        log_id in a_log_id(),
        payload in a_payload(),
    ) {
        let entry = RaftEntry { log_id, payload };
        prop_assert_eq!(decode_entry(encode_entry(&entry)), Ok(entry));
    }

    #[test]
    fn votes_keep_what_was_promised(
        (term, node, committed) in (a_number(), a_number(), any::<bool>()),
        left in proptest::option::of(1..=COUNTER_MAX),
    ) {
        let vote = from_stored_vote(stored::Vote { term, node, committed }).expect("in bounds");
        let left = left.map(LogIndex);
        prop_assert_eq!(decode_vote(&encode_vote(&vote, left)), Ok((vote, left)));
    }

    #[test]
    fn states_and_snapshots_keep_their_members(
        applied in proptest::option::of(a_log_id()),
        membership in a_stored_membership(),
        machine in any::<Vec<u8>>(),
    ) {
        let machine = Bytes::from(machine);
        let state = AppliedState { applied, membership: membership.clone(), machine: machine.clone() };
        let stored = decode_applied(&encode_applied(&state)).expect("decoded");
        prop_assert_eq!((stored.applied, stored.membership, stored.machine), (state.applied, state.membership, state.machine));

        let meta = SnapshotMeta { last_log_id: applied, last_membership: membership };
        prop_assert_eq!(decode_snapshot(&encode_snapshot(&meta, &machine)), Ok((meta, machine)));
    }

    #[test]
    fn any_bytes_are_decoded_or_refused(bytes in any::<Vec<u8>>()) {
        let bytes = Bytes::from(bytes);
        let _ = (decode_vote(&bytes), decode_applied(&bytes), decode_snapshot(&bytes), decode_membership(&bytes));
    }
}

#[test]
fn absurd_numbers_on_the_disk_are_refused() {
    let absurd = COUNTER_MAX + 1;
    let one = LogIndex(1);
    for (vote, left) in [
        (Vote::new(absurd, NodeId(1)), one),
        (Vote::new(u64::MAX, NodeId(1)), one),
        (Vote::new(1, NodeId(absurd)), one),
        (Vote::new(1, NodeId(1)), LogIndex(absurd)),
    ] {
        let decoded = decode_vote(&encode_vote(&vote, Some(left)));
        assert_eq!(decoded, Err(Invalid::new("vote")), "{vote}, {left}");
    }
    for last in [
        id(absurd, 1, 1),
        id(1, 1, absurd),
        id(u64::MAX, 1, u64::MAX),
    ] {
        let applied = AppliedState {
            applied: Some(last),
            ..AppliedState::default()
        };
        assert!(decode_applied(&encode_applied(&applied)).is_err(), "{last}");
        let meta = SnapshotMeta {
            last_log_id: Some(last),
            ..SnapshotMeta::default()
        };
        let snapshot = encode_snapshot(&meta, &Bytes::new());
        assert!(decode_snapshot(&snapshot).is_err(), "{last}");
        assert!(log_id(entry_id(&last)).is_err(), "{last}");
    }
}
