use kelda_proto::internal::v1::{LogId, PartitionCommand, Voters};
use kelda_types::{LogIndex, RaftGroupId};
use proptest::prelude::*;

use super::*;

fn replica(term: u64, index: u64, configs: &[&[u64]]) -> InspectedReplica {
    let configs = configs.iter().map(|it| Voters { nodes: it.to_vec() });
    InspectedReplica {
        last: Some(LogId {
            term,
            node: 1,
            index,
        }),
        configs: configs.collect(),
        ..InspectedReplica::default()
    }
}

/// The survivor of a partition on the nodes 1 to 3, or 0. Only nodes with a replica live.
fn survivor(recovery: PartitionRecovery, replicas: &[(u64, &InspectedReplica)]) -> Option<u64> {
    let nodes = [1, 2, 3].map(NodeId).to_vec();
    let placed = Partition {
        group: RaftGroupId(1),
        replicas: nodes.clone(),
        founders: nodes,
        recovery,
    };
    let replicas = BTreeMap::from_iter(
        replicas
            .iter()
            .map(|&(node, it)| (NodeId(node), it.clone())),
    );
    let loss = assess(&placed, &replicas.keys().copied().collect(), &replicas)?;
    Some(loss.survivor.map_or(0, |node| node.0))
}

#[test]
fn only_a_partition_that_cannot_elect_is_lost_and_the_newest_log_survives() {
    let sound = replica(1, 9, &[&[1, 2, 3]]);
    let of_five = |term, index| replica(term, index, &[&[1, 2, 3, 4, 5]]);
    let (short, long, newer) = (of_five(1, 5), of_five(1, 9), of_five(2, 6));
    let joint = replica(1, 9, &[&[1, 2, 3], &[1, 3, 4]]);
    let empty = InspectedReplica::default();
    let ruined = InspectedReplica {
        damaged: true,
        ..empty.clone()
    };
    let opening = InspectedReplica {
        opening: true,
        ..empty.clone()
    };
    let [electing, stuck] = [59, 60].map(|leaderless_seconds| InspectedReplica {
        leaderless_seconds,
        ..sound.clone()
    });
    let leading = InspectedReplica {
        leads: true,
        ..replica(1, 8, &[&[1, 2, 3]])
    };
    for (replicas, expected) in [
        (vec![(1, &electing), (2, &empty)], None),
        (vec![(1, &stuck), (2, &empty)], Some(1)),
        (vec![(1, &stuck), (2, &leading)], None),
        (vec![(1, &stuck), (2, &sound)], None),
        (vec![(2, &replica(0, 0, &[&[1, 2, 3]]))], Some(0)),
        (vec![], Some(0)),
        (vec![(2, &sound)], Some(2)),
        (vec![(1, &sound), (2, &sound)], None),
        (vec![(1, &empty), (2, &empty)], None),
        (vec![(1, &opening)], None),
        (vec![(1, &sound), (2, &ruined)], Some(1)),
        (vec![(1, &ruined), (2, &ruined), (3, &ruined)], None),
        (vec![(1, &long), (2, &short)], Some(1)),
        (vec![(1, &newer), (2, &long)], Some(1)),
        (vec![(1, &joint), (2, &joint)], Some(2)),
    ] {
        assert_eq!(
            survivor(PartitionRecovery::default(), &replicas),
            expected,
            "{replicas:?}"
        );
    }
}

#[test]
fn a_fenced_replica_survives_unless_the_partition_was_emptied_since() {
    for (emptied_count, expected) in [(0, 4), (1, 0)] {
        let recovery = PartitionRecovery {
            count: 1,
            emptied_count,
            start_offset: 0,
        };
        assert_eq!(
            survivor(recovery, &[(4, &replica(1, 9, &[]))]),
            Some(expected)
        );
    }
}

proptest! {
    #[test]
    fn each_recovery_goes_on_beyond_all_earlier_ones(steps: Vec<(bool, usize, i64)>) {
        let mut recovery = PartitionRecovery::default();
        let empty = (0, crate::partition::Partition::new());
        let (mut logs, mut end) = (vec![empty.clone()], 0);
        for (is_emptied, pick, time_ms) in steps {
            recovery.count += 1;
            if is_emptied {
                recovery.emptied_count = recovery.count;
                recovery.start_offset = empty_start(recovery.start_offset, time_ms);
                logs = vec![empty.clone()];
            }
            let (seen, mut log) = logs[pick % logs.len()].clone();
            for (_, command) in skip_used_offsets(&recovery, seen, 0) {
                log.apply(LogIndex(1), &PartitionCommand { command: Some(command) }, &[0]);
            }
            prop_assert!(log.next_offset().0 >= end + u64::from(GAP_RECORDS));
            end = log.next_offset().0;
            logs.push((recovery.count, log));
        }
    }
}
