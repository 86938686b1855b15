//! `kelda.v1.ClusterService`.

use futures::stream::BoxStream;
use kelda_proto::v1::{
    DeleteQuotaRequest, DeleteQuotaResponse, DrainNodeRequest, DrainNodeResponse,
    GetAssignmentPlanRequest, GetAssignmentPlanResponse, GetStatusRequest, GetStatusResponse,
    ListNodesRequest, ListNodesResponse, ListQuotasRequest, ListQuotasResponse, RebalanceRequest,
    RebalanceResponse, RemoveNodeRequest, RemoveNodeResponse, SetQuotaRequest, SetQuotaResponse,
    TransferLeadershipRequest, TransferLeadershipResponse, WatchClusterRequest,
    WatchClusterResponse, cluster_service_server::ClusterService,
};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};

use super::{
    answers::{List, room_of},
    status::status,
    watch_stream,
};
use crate::{
    broker::{Broker, Error},
    types::{NodeId, PartitionNumber, TopicId},
};

/// Tells about the cluster and changes it.
pub(super) struct Cluster {
    pub(super) broker: Broker,
    pub(super) stopping: CancellationToken,
}

fn answer<T>(answer: Result<T, Error>) -> Result<Response<T>, Status> {
    answer.map(Response::new).map_err(|error| status(&error))
}

#[tonic::async_trait]
impl ClusterService for Cluster {
    async fn get_status(
        &self,
        _request: Request<GetStatusRequest>,
    ) -> Result<Response<GetStatusResponse>, Status> {
        answer(self.broker.status().await)
    }

    async fn list_nodes(
        &self,
        request: Request<ListNodesRequest>,
    ) -> Result<Response<ListNodesResponse>, Status> {
        let nodes = self.broker.catalog().nodes().count();
        let list = List::of(&request, nodes).await;
        let nodes = self.broker.nodes().await;
        list.made(Ok(ListNodesResponse { nodes }))
    }

    async fn get_assignment_plan(
        &self,
        request: Request<GetAssignmentPlanRequest>,
    ) -> Result<Response<GetAssignmentPlanResponse>, Status> {
        let Ok(moves_max) = usize::try_from(request.get_ref().moves_max) else {
            let error = Error::invalid("moves_max", "must not be negative");
            return Err(status(&error));
        };
        let list = List::of(&request, self.broker.plan_moves_max()).await;
        list.made(self.broker.assignment_plan(moves_max).await)
    }

    async fn rebalance(
        &self,
        _request: Request<RebalanceRequest>,
    ) -> Result<Response<RebalanceResponse>, Status> {
        answer(self.broker.rebalance().await)
    }

    async fn drain_node(
        &self,
        request: Request<DrainNodeRequest>,
    ) -> Result<Response<DrainNodeResponse>, Status> {
        let DrainNodeRequest { node_id, undo } = request.into_inner();
        let drained = self.broker.drain_node(NodeId(node_id), undo).await;
        answer(drained.map(|node| DrainNodeResponse { node: Some(node) }))
    }

    async fn remove_node(
        &self,
        request: Request<RemoveNodeRequest>,
    ) -> Result<Response<RemoveNodeResponse>, Status> {
        let RemoveNodeRequest { node_id, force } = request.into_inner();
        answer(self.broker.remove_node(NodeId(node_id), force).await)
    }

    async fn transfer_leadership(
        &self,
        request: Request<TransferLeadershipRequest>,
    ) -> Result<Response<TransferLeadershipResponse>, Status> {
        let TransferLeadershipRequest {
            topic,
            partition,
            node_id,
            topic_id,
        } = request.into_inner();
        let (topic_id, partition) = (topic_id.map(TopicId), PartitionNumber(partition));
        let transferred = self
            .broker
            .transfer(&topic, topic_id, partition, NodeId(node_id));
        answer(transferred.await.map(|()| TransferLeadershipResponse {}))
    }

    async fn set_quota(
        &self,
        request: Request<SetQuotaRequest>,
    ) -> Result<Response<SetQuotaResponse>, Status> {
        let quota = request.into_inner().quota.unwrap_or_default();
        let set = self.broker.set_quota(&quota).await;
        answer(set.map(|()| SetQuotaResponse {}))
    }

    async fn delete_quota(
        &self,
        request: Request<DeleteQuotaRequest>,
    ) -> Result<Response<DeleteQuotaResponse>, Status> {
        let key = request.into_inner().key.unwrap_or_default();
        let deleted = self.broker.delete_quota(&key).await;
        answer(deleted.map(|()| DeleteQuotaResponse {}))
    }

    async fn list_quotas(
        &self,
        request: Request<ListQuotasRequest>,
    ) -> Result<Response<ListQuotasResponse>, Status> {
        let count = self.broker.catalog().quotas().count();
        let list = List::of(&request, count).await;
        let quotas = self.broker.quotas();
        list.made(Ok(ListQuotasResponse { quotas }))
    }

    type WatchClusterStream = BoxStream<'static, Result<WatchClusterResponse, Status>>;

    async fn watch_cluster(
        &self,
        request: Request<WatchClusterRequest>,
    ) -> Result<Response<Self::WatchClusterStream>, Status> {
        answer(watch_stream::events(
            &self.broker,
            self.stopping.clone(),
            *request.get_ref(),
            room_of(&request),
        ))
    }
}
