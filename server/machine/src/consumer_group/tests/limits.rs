//! What keeps one consumer group from costing the others their coordinator.

use super::{queue_examples::queue_of, *};

#[test]
fn a_full_table_takes_commits_but_no_longer_metadata_and_few_members() {
    let mut rig = Rig::new(GroupMode::Log, 1);
    let with = |bytes| {
        [GroupOffset {
            metadata: "x".repeat(bytes),
            ..offset("t", 0, 1)
        }]
    };
    rig.group.commit_offsets(&with(100), &rig.catalog).unwrap();
    rig.group.advance(rig.now, TABLE_FULL_BYTES);
    assert_eq!(rig.group.commit_offsets(&with(100), &rig.catalog), Ok(()));
    assert_eq!(
        rig.group.commit_offsets(&with(101), &rig.catalog),
        Err(Refusal::TABLE_FULL)
    );
    let streams: Vec<_> = (1..=16)
        .map(|it| rig.connect(&it.to_string(), it))
        .collect();
    assert_eq!(
        rig.group.join(member(&stream("more", 17)), false),
        Err(Refusal::TABLE_FULL)
    );
    let [longer] = with(101);
    assert_eq!(
        rig.submit(streams.first(), commit(longer)),
        Err(Refusal::TABLE_FULL)
    );
}

#[test]
fn extensions_that_are_repeated_without_end_are_refused() {
    let mut rig = queue_of(1000);
    let extend = settlement(rig.receive(1000).id, SettleAction::Extend);
    let outcome = rig.submit(None, settle(vec![extend; 23])).unwrap();
    assert_eq!(
        (outcome.accepted_count, outcome.refused_indexes),
        (21_000, vec![21, 22])
    );
}

#[test]
fn a_throttle_blames_the_tier_until_the_failure_changes() {
    let mut rig = queue_of(1);
    rig.group.set_failure(partition(0), Some("down".to_owned()));
    rig.group.blame_tier(partition(0));
    assert!(rig.group.throttles()[0].tier_outage_topic.is_some());
    rig.group.set_failure(partition(0), Some("busy".to_owned()));
    assert_eq!(rig.group.throttles()[0].tier_outage_topic, None);
}

#[test]
fn records_of_an_unreachable_partition_are_not_leased_until_it_is_back() {
    let mut rig = queue_of(1);
    rig.group
        .set_unreachable(partition(0), Some("no leader".to_owned()));
    assert!(!rig.group.has_offer());
    assert_eq!(rig.throttles(), [ThrottleReason::Unavailable]);
    rig.group.set_unreachable(partition(0), None);
    assert_eq!(rig.receive(1).attempts, [1]);
}

#[test]
fn partitions_that_come_while_the_table_or_the_node_is_full_are_left_out_until_there_is_room() {
    for (table_bytes, node_partitions, refusal) in [
        (TABLE_FULL_BYTES, 0, Refusal::TABLE_FULL),
        (0, NODE_PARTITIONS_MAX, Refusal::NODE_FULL),
    ] {
        let mut rig = Rig::new(GroupMode::Log, 1);
        rig.connect("a", 1);
        rig.commit();
        rig.group.advance(rig.now, table_bytes);
        rig.group.set_node_partitions(node_partitions);
        rig.set_topics(&[("t", 1, 100)]);
        rig.group.tick(rack_of);
        assert!(!rig.group.has_changes() && !rig.group.has_capacity_again());
        assert_eq!(rig.throttles(), [ThrottleReason::PartitionLimit]);
        let change = UpdateGroupRequest {
            topics: Some(prefixed("t")),
            ..Default::default()
        };
        assert_eq!(rig.group.update(&change, &rig.catalog), Err(refusal));

        rig.group.advance(rig.now, TABLE_FULL_BYTES - 1);
        rig.group.set_node_partitions(NODE_PARTITIONS_MAX - 1);
        assert!(rig.group.has_capacity_again());
        rig.group.follow(&rig.catalog);
        assert_eq!(rig.group.partitions().len(), 100);
        assert_eq!(rig.throttles(), []);
    }
}
