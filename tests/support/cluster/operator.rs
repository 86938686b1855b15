//! What an operator sees of a cluster and asks of it when it grows and shrinks.

use std::time::Duration;

use kelda_proto::v1::{
    DeleteTopicRequest, DrainNodeRequest, FetchRequest, GetAssignmentPlanRequest, ListNodesRequest,
    Node, PartitionAssignment, ProduceRequest, RebalanceRequest, RemoveNodeRequest, StartPosition,
    TransferLeadershipRequest, WatchClusterRequest, cluster_service_client::ClusterServiceClient,
    produce_service_client::ProduceServiceClient, topic_service_client::TopicServiceClient,
    watch_cluster_response::Event,
};
use tonic::{Code, Status, transport::Channel};

use super::{Cluster, attempt};
use crate::{connect, wait::eventually, workloads::name_in};

/// The stub of a node.
pub async fn service(cluster: &Cluster, at: usize) -> ClusterServiceClient<Channel> {
    ClusterServiceClient::new(connect(cluster.addresses()[at]).await)
}

/// All nodes, as one of them says.
pub async fn nodes(cluster: &Cluster, at: usize) -> Option<Vec<Node>> {
    let mut service = service(cluster, at).await;
    let nodes = service.list_nodes(ListNodesRequest {}).await;
    Some(nodes.ok()?.into_inner().nodes)
}

/// Waits until a node, as another one says, is as it should be.
pub async fn node_is(
    cluster: &Cluster,
    at: usize,
    id: u64,
    what: &str,
    is: impl Fn(&Node) -> bool,
) {
    eventually(what, async || {
        let nodes = nodes(cluster, at).await?;
        let node = nodes.iter().find(|node| node.id == id)?;
        is(node).then_some(())
    })
    .await;
}

/// Where all partitions are, as a new watcher is told.
pub async fn places(cluster: &Cluster, at: usize) -> Option<Vec<PartitionAssignment>> {
    let mut service = service(cluster, at).await;
    let stream = service.watch_cluster(WatchClusterRequest::default());
    let mut stream = stream.await.ok()?.into_inner();
    let mut places = Vec::new();
    while let Ok(Some(message)) = stream.message().await {
        let Some(Event::State(state)) = message.event else {
            break;
        };
        places.extend(state.partitions);
        if !state.more {
            return Some(places);
        }
    }
    None
}

/// Waits until all partitions have a leader and that many replicas in their groups; returns where they are.
pub async fn settled(cluster: &Cluster, at: usize, replicas: usize) -> Vec<PartitionAssignment> {
    eventually("all partitions have their replicas", async || {
        let places = places(cluster, at).await?;
        let settled = |it: &PartitionAssignment| {
            it.settled && it.leader_id.is_some() && it.replica_ids.len() == replicas
        };
        (!places.is_empty() && places.iter().all(settled)).then_some(places)
    })
    .await
}

/// Asks a node to let the one of this id lead the first partition of a topic.
pub async fn transfer(
    cluster: &Cluster,
    asked: usize,
    topic: &str,
    node: u64,
) -> Result<(), Status> {
    let request = TransferLeadershipRequest {
        topic: topic.to_owned(),
        partition: 0,
        node_id: node,
        topic_id: None,
    };
    let mut service = service(cluster, asked).await;
    service.transfer_leadership(request).await.map(|_| ())
}

/// Tries once to write to one of so many partitions, with a key that belongs there.
pub(crate) async fn write(
    node: &Channel,
    topic: &str,
    partition: i32,
    count: usize,
    value: &str,
) -> Result<(), Status> {
    let mut record = crate::record(value);
    record.key = Some(name_in(value, partition as u32, count as u32).into());
    let request = ProduceRequest {
        topic: topic.to_owned(),
        partition: Some(partition),
        payload: kelda_proto::payload::records(vec![record]),
        ..Default::default()
    };
    let mut service = ProduceServiceClient::new(node.clone());
    let written = attempt(Duration::from_secs(5), service.produce(request));
    written.await.map(|_| ())
}

/// Reads the first partition of a topic to its end, or until that fails.
pub(crate) async fn read(cluster: &Cluster, asked: usize, topic: &str) {
    let mut service = crate::consume_service(&cluster.channels()[asked]);
    let mut request = FetchRequest {
        topic: topic.to_owned(),
        ..Default::default()
    };
    while let Ok(read) = service.fetch(request.clone()).await
        && read.get_ref().next_offset < read.get_ref().end_offset
    {
        request.start = Some(StartPosition::at(read.get_ref().next_offset));
    }
}

/// Waits until there is no such topic.
pub(crate) async fn delete_topic(cluster: &Cluster, asked: usize, name: &str) {
    let service = TopicServiceClient::new(cluster.channels().remove(asked));
    eventually("the topic is deleted", async || {
        let request = DeleteTopicRequest {
            name: name.to_owned(),
            topic_id: None,
        };
        let deleted = service.clone().delete_topic(request).await;
        deleted.err().filter(|it| it.code() == Code::NotFound)
    })
    .await;
}

/// Empties a node, or takes that back.
pub async fn drain(cluster: &Cluster, node: u64, undo: bool) -> Result<(), Status> {
    let request = DrainNodeRequest {
        node_id: node,
        undo,
    };
    let drained = service(cluster, 1).await.drain_node(request).await;
    drained.map(|_| ())
}

/// Takes a node out of the cluster; whether it is out.
pub async fn remove(cluster: &Cluster, node: u64, force: bool) -> Result<bool, Status> {
    let request = RemoveNodeRequest {
        node_id: node,
        force,
    };
    let removed = service(cluster, 1).await.remove_node(request).await;
    removed.map(|removed| removed.into_inner().removed)
}

/// Waits until no partition is on its way, and none is to go anywhere.
pub async fn at_rest(cluster: &Cluster, at: usize) {
    eventually("all is where it belongs", async || {
        has_no_moves(cluster, at).await
    })
    .await;
}

/// The same for a cluster that moves its leaders late or never: any election may leave them uneven.
pub async fn rebalance(cluster: &Cluster, at: usize) {
    eventually("all is moved where it belongs", async || {
        let mut service = service(cluster, at).await;
        service.rebalance(RebalanceRequest {}).await.ok()?;
        has_no_moves(cluster, at).await
    })
    .await;
}

async fn has_no_moves(cluster: &Cluster, at: usize) -> Option<()> {
    let request = GetAssignmentPlanRequest { moves_max: 0 };
    let mut service = service(cluster, at).await;
    let plan = service.get_assignment_plan(request);
    let plan = plan.await.ok()?.into_inner();
    (plan.moving_partition_count == 0 && plan.moves.is_empty()).then_some(())
}
