//! `kelda.v1.ClusterService`.

use std::sync::Arc;

use futures::stream::BoxStream;
use kelda_broker::{Error, NodeStatus, Placement, Quotas, Visibility};
use kelda_consensus::CatalogGroup;
use kelda_proto::v1::{
    DeleteQuotaRequest, DeleteQuotaResponse, DrainNodeRequest, DrainNodeResponse,
    GetAssignmentPlanRequest, GetAssignmentPlanResponse, GetStatusRequest, GetStatusResponse,
    ListLostPartitionsRequest, ListLostPartitionsResponse, ListNodesRequest, ListNodesResponse,
    ListQuotasRequest, ListQuotasResponse, RebalanceRequest, RebalanceResponse,
    RecoverPartitionRequest, RecoverPartitionResponse, RemoveNodeRequest, RemoveNodeResponse,
    SetQuotaRequest, SetQuotaResponse, TransferLeadershipRequest, TransferLeadershipResponse,
    WatchClusterRequest, WatchClusterResponse,
};
use kelda_types::{NodeId, PartitionNumber, TopicId};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};

use super::{
    answers::{List, room_of},
    audited::audit,
    proofs::{on_cluster, visibility},
    status::status,
    watch_stream,
};

/// Tells about the cluster and changes it.
pub(super) struct Cluster {
    pub(super) status: Arc<NodeStatus>,
    pub(super) placement: Arc<Placement>,
    pub(super) quotas: Arc<Quotas>,
    pub(super) catalog: CatalogGroup,
    pub(super) stopping: CancellationToken,
}

fn answer<T>(answer: Result<T, Error>) -> Result<Response<T>, Status> {
    answer.map(Response::new).map_err(|error| status(&error))
}

/// The response of `GetStatus`. Its digest is the one that the legacy port gives for a secret id.
pub(super) async fn node_status(
    node: &Arc<NodeStatus>,
    visible: Visibility,
) -> Result<GetStatusResponse, Error> {
    let status = node.get(visible).await?;
    let id = Some(node.cluster_id()).filter(|it| !it.is_empty());
    Ok(GetStatusResponse {
        cluster_digest: id.as_deref().map(kelda_legacy::public_id),
        ..status
    })
}

impl kelda_proto::handlers::ClusterService for Cluster {
    async fn get_status(
        &self,
        request: Request<GetStatusRequest>,
    ) -> Result<Response<GetStatusResponse>, Status> {
        match visibility(&request, &[]).await {
            Ok(visible) => answer(node_status(&self.status, visible).await),
            // Libraries choose a node by this call, and take a refusal to mean that it serves. Its health is no secret.
            Err(_) if !self.status.is_ready() => answer(Err(Error::NotReady)),
            Err(refusal) => Err(refusal),
        }
    }

    async fn list_nodes(
        &self,
        request: Request<ListNodesRequest>,
    ) -> Result<Response<ListNodesResponse>, Status> {
        let visible = visibility(&request, &[]).await?;
        let nodes = self.catalog.view().nodes().count();
        let list = List::of(&request, nodes).await;
        let nodes = self.placement.nodes(&visible).await;
        list.made(Ok(ListNodesResponse { nodes }))
    }

    async fn get_assignment_plan(
        &self,
        request: Request<GetAssignmentPlanRequest>,
    ) -> Result<Response<GetAssignmentPlanResponse>, Status> {
        let proof = on_cluster(&request).await?;
        let Ok(moves_max) = usize::try_from(request.get_ref().moves_max) else {
            let error = Error::invalid("moves_max", "must not be negative");
            return Err(status(&error));
        };
        let list = List::of(&request, self.placement.plan_moves_max()).await;
        list.made(self.placement.assignment_plan(&proof, moves_max).await)
    }

    async fn rebalance(
        &self,
        request: Request<RebalanceRequest>,
    ) -> Result<Response<RebalanceResponse>, Status> {
        let proof = on_cluster(&request).await?;
        answer(self.placement.rebalance(&proof).await)
    }

    async fn drain_node(
        &self,
        request: Request<DrainNodeRequest>,
    ) -> Result<Response<DrainNodeResponse>, Status> {
        audit(&request);
        let proof = on_cluster(&request).await?;
        let DrainNodeRequest { node_id, undo } = request.into_inner();
        let drained = self
            .placement
            .drain_node(&proof, NodeId(node_id), undo)
            .await;
        let drained = drained.map_err(|error| proof.visibility().redact(error));
        answer(drained.map(|node| DrainNodeResponse { node: Some(node) }))
    }

    async fn remove_node(
        &self,
        request: Request<RemoveNodeRequest>,
    ) -> Result<Response<RemoveNodeResponse>, Status> {
        audit(&request);
        let proof = on_cluster(&request).await?;
        let RemoveNodeRequest { node_id, force } = request.into_inner();
        let removed = self
            .placement
            .remove_node(&proof, NodeId(node_id), force)
            .await;
        answer(removed.map_err(|error| proof.visibility().redact(error)))
    }

    async fn transfer_leadership(
        &self,
        request: Request<TransferLeadershipRequest>,
    ) -> Result<Response<TransferLeadershipResponse>, Status> {
        audit(&request);
        let proof = on_cluster(&request).await?;
        let TransferLeadershipRequest {
            topic,
            partition,
            node_id,
            topic_id,
        } = request.into_inner();
        let (topic_id, partition) = (topic_id.map(TopicId), PartitionNumber(partition));
        let transferred =
            self.placement
                .transfer(&proof, &topic, topic_id, partition, NodeId(node_id));
        answer(transferred.await.map(|()| TransferLeadershipResponse {}))
    }

    async fn list_lost_partitions(
        &self,
        request: Request<ListLostPartitionsRequest>,
    ) -> Result<Response<ListLostPartitionsResponse>, Status> {
        let proof = on_cluster(&request).await?;
        let list = List::of(&request, self.placement.lost_partitions_max()).await;
        list.made(
            self.placement
                .lost_partitions(&proof, request.get_ref())
                .await,
        )
    }

    async fn recover_partition(
        &self,
        request: Request<RecoverPartitionRequest>,
    ) -> Result<Response<RecoverPartitionResponse>, Status> {
        audit(&request);
        let proof = on_cluster(&request).await?;
        let recovered = self
            .placement
            .recover_partition(&proof, request.get_ref())
            .await;
        answer(recovered.map(|()| RecoverPartitionResponse {}))
    }

    async fn set_quota(
        &self,
        request: Request<SetQuotaRequest>,
    ) -> Result<Response<SetQuotaResponse>, Status> {
        audit(&request);
        let proof = on_cluster(&request).await?;
        let quota = request.into_inner().quota.unwrap_or_default();
        let set = self.quotas.set(&proof, &quota).await;
        answer(set.map(|()| SetQuotaResponse {}))
    }

    async fn delete_quota(
        &self,
        request: Request<DeleteQuotaRequest>,
    ) -> Result<Response<DeleteQuotaResponse>, Status> {
        audit(&request);
        let proof = on_cluster(&request).await?;
        let key = request.into_inner().key.unwrap_or_default();
        let deleted = self.quotas.delete(&proof, &key).await;
        answer(deleted.map(|()| DeleteQuotaResponse {}))
    }

    async fn list_quotas(
        &self,
        request: Request<ListQuotasRequest>,
    ) -> Result<Response<ListQuotasResponse>, Status> {
        let proof = on_cluster(&request).await?;
        let count = self.catalog.view().quotas().count();
        let list = List::of(&request, count).await;
        let quotas = self.quotas.list(&proof);
        list.made(Ok(ListQuotasResponse { quotas }))
    }

    type WatchClusterStream = BoxStream<'static, Result<WatchClusterResponse, Status>>;

    async fn watch_cluster(
        &self,
        request: Request<WatchClusterRequest>,
    ) -> Result<Response<Self::WatchClusterStream>, Status> {
        let visible = visibility(&request, &[]).await?;
        answer(watch_stream::events(
            self.placement
                .watch_cluster(visible, request.get_ref().only_unwell),
            &self.catalog,
            self.stopping.clone(),
            *request.get_ref(),
            room_of(&request),
        ))
    }
}
