//! The overview on its way from the catalog's leader to another node.

use std::collections::BTreeSet;

use kelda_machine::placement::Load;
use kelda_proto::internal::v1::{ClosedReplica, GetOverviewResponse, PartitionReport};
use kelda_types::{LogIndex, NodeId, RaftGroupId};

use super::{
    overview::{Known, Overview, ReportEpoch},
    replica_health::Lagging,
};

impl From<&PartitionReport> for Known {
    fn from(report: &PartitionReport) -> Self {
        let nodes = |ids: &[u64]| ids.iter().copied().map(NodeId).collect();
        Self {
            leader: NodeId(report.leader),
            voters: nodes(&report.voters),
            learners: nodes(&report.learners),
            load: Load {
                bytes_per_second: report.bytes_per_second,
                disk_bytes: report.stored_bytes,
            },
            lagging: report.lagging.iter().map(Lagging::from).collect(),
            retention_hold: report.retention_hold.clone(),
            epoch: ReportEpoch {
                term: report.term,
                leader: NodeId(report.leader),
                membership: LogIndex(report.membership_index),
            },
        }
    }
}

fn report(raft_group: RaftGroupId, known: &Known) -> PartitionReport {
    let ids = |nodes: &BTreeSet<NodeId>| nodes.iter().map(|id| id.0).collect();
    PartitionReport {
        group: raft_group.0,
        leader: known.leader.0,
        voters: ids(&known.voters),
        learners: ids(&known.learners),
        bytes_per_second: known.load.bytes_per_second,
        stored_bytes: known.load.disk_bytes,
        term: known.epoch.term,
        membership_index: known.epoch.membership.0,
        lagging: known.lagging.iter().copied().map(Into::into).collect(),
        retention_hold: known.retention_hold.clone(),
    }
}

impl From<Overview> for GetOverviewResponse {
    fn from(overview: Overview) -> Self {
        let partitions = overview.partitions.iter();
        let closed = overview.closed.iter();
        Self {
            not_leader: false,
            version: overview.version,
            catalog_version: overview.catalog_version,
            alive: overview.alive.iter().map(|id| id.0).collect(),
            complete: overview.complete,
            silent: overview.silent.iter().map(|id| id.0).collect(),
            partitions: partitions
                .map(|(raft_group, known)| report(*raft_group, known))
                .collect(),
            closed: closed
                .map(|((raft_group, node), damaged)| ClosedReplica {
                    group: raft_group.0,
                    node: node.0,
                    damaged: *damaged,
                })
                .collect(),
            stalled: overview
                .stalled
                .iter()
                .map(|raft_group| raft_group.0)
                .collect(),
        }
    }
}

impl From<GetOverviewResponse> for Overview {
    fn from(response: GetOverviewResponse) -> Self {
        let known = |report: &PartitionReport| (RaftGroupId(report.group), Known::from(report));
        let closed = |it: ClosedReplica| ((RaftGroupId(it.group), NodeId(it.node)), it.damaged);
        Self {
            version: response.version,
            catalog_version: response.catalog_version,
            alive: response.alive.into_iter().map(NodeId).collect(),
            complete: response.complete,
            silent: response.silent.into_iter().map(NodeId).collect(),
            partitions: response.partitions.iter().map(known).collect(),
            closed: response.closed.into_iter().map(closed).collect(),
            stalled: response.stalled.into_iter().map(RaftGroupId).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_of_an_overview_is_lost_on_its_way() {
        let partition = PartitionReport {
            group: 7,
            leader: 1,
            voters: vec![1, 2],
            learners: vec![3],
            bytes_per_second: 4,
            stored_bytes: 5,
            term: 6,
            membership_index: 8,
            lagging: vec![
                Lagging {
                    node: NodeId(3),
                    bytes: 9,
                    ms: 10,
                }
                .into(),
            ],
            retention_hold: Some(Default::default()),
        };
        let overview = Overview {
            version: 11,
            catalog_version: 12,
            alive: [NodeId(1)].into(),
            complete: true,
            silent: [NodeId(2)].into(),
            partitions: [(RaftGroupId(7), Known::from(&partition))].into(),
            closed: [((RaftGroupId(7), NodeId(2)), true)].into(),
            stalled: [RaftGroupId(7)].into(),
        };
        let response = GetOverviewResponse::from(overview.clone());
        assert_eq!(response.partitions, [partition]);
        assert_eq!(Overview::from(response), overview);
    }
}
