//! `kelda.v1.ClusterService`.

use std::sync::Arc;

use kelda_broker::{Error, NodeStatus, Placement, Quotas, Visibility};
use kelda_consensus::CatalogGroup;
use kelda_proto::v1::{
    AdoptTierResponse, DeleteQuotaResponse, DrainNodeRequest, DrainNodeResponse, GetStatusResponse,
    ListNodesResponse, ListQuotasResponse, RecoverPartitionResponse, RemoveNodeRequest,
    SetQuotaResponse, TransferLeadershipRequest, TransferLeadershipResponse,
};
use kelda_types::{NodeId, PartitionNumber, TopicId};
use tokio_util::sync::CancellationToken;

use super::{
    answers::{List, room_of},
    methods::*,
    proofs::visibility,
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

/// Lets `kelda bench` warn. Profiles mix levels, so this crate, which serves each record, stands for the node.
fn with_build<T>(mut response: tonic::Response<T>) -> tonic::Response<T> {
    if matches!(env!("OPT_LEVEL"), "0" | "1") {
        let metadata = response.metadata_mut();
        metadata.insert("kelda-unoptimised", 1_u32.into());
    }
    response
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

impl ClusterService for Cluster {
    async fn get_status(&self, ((), request): Call<GetStatus>) -> Reply<GetStatus> {
        match visibility(&request, &[]).await {
            Ok(visible) => respond(node_status(&self.status, visible).await).map(with_build),
            // Libraries choose a node by this call, and take a refusal to mean that it serves. Its health is no secret.
            Err(_) if !self.status.is_ready() => respond(Err(Error::NotReady)),
            Err(refusal) => Err(refusal),
        }
    }

    async fn list_nodes(&self, ((), request): Call<ListNodes>) -> Reply<ListNodes> {
        let visible = visibility(&request, &[]).await?;
        let nodes = self.catalog.view().nodes().count();
        let list = List::of(&request, nodes).await;
        let nodes = self.placement.nodes(&visible).await;
        list.made(Ok(ListNodesResponse { nodes }))
    }

    async fn get_assignment_plan(
        &self,
        (proof, request): Call<GetAssignmentPlan>,
    ) -> Reply<GetAssignmentPlan> {
        let Ok(moves_max) = usize::try_from(request.get_ref().moves_max) else {
            let error = Error::invalid("moves_max", "must not be negative");
            return Err(status(&error));
        };
        let list = List::of(&request, self.placement.plan_moves_max()).await;
        list.made(self.placement.assignment_plan(&proof, moves_max).await)
    }

    async fn rebalance(&self, (proof, _request): Call<Rebalance>) -> Reply<Rebalance> {
        respond(self.placement.rebalance(&proof).await)
    }

    async fn drain_node(&self, (proof, request): Call<DrainNode>) -> Reply<DrainNode> {
        let DrainNodeRequest { node_id, undo } = request.into_inner();
        let drained = self
            .placement
            .drain_node(&proof, NodeId(node_id), undo)
            .await;
        let drained = drained.map_err(|error| proof.visibility().redact(error));
        respond(drained.map(|node| DrainNodeResponse { node: Some(node) }))
    }

    async fn remove_node(&self, (proof, request): Call<RemoveNode>) -> Reply<RemoveNode> {
        let RemoveNodeRequest { node_id, force } = request.into_inner();
        let removed = self
            .placement
            .remove_node(&proof, NodeId(node_id), force)
            .await;
        respond(removed.map_err(|error| proof.visibility().redact(error)))
    }

    async fn transfer_leadership(
        &self,
        (proof, request): Call<TransferLeadership>,
    ) -> Reply<TransferLeadership> {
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
        respond(transferred.await.map(|()| TransferLeadershipResponse {}))
    }

    async fn list_lost_partitions(
        &self,
        (proof, request): Call<ListLostPartitions>,
    ) -> Reply<ListLostPartitions> {
        let list = List::of(&request, self.placement.lost_partitions_max()).await;
        list.made(
            self.placement
                .lost_partitions(&proof, request.get_ref())
                .await,
        )
    }

    async fn recover_partition(
        &self,
        (proof, request): Call<RecoverPartition>,
    ) -> Reply<RecoverPartition> {
        let recovered = self
            .placement
            .recover_partition(&proof, request.get_ref())
            .await;
        respond(recovered.map(|()| RecoverPartitionResponse {}))
    }

    async fn adopt_tier(&self, (proof, request): Call<AdoptTier>) -> Reply<AdoptTier> {
        let adopted = self
            .status
            .adopt_tier(&proof, request.get_ref().allow_different_paths)
            .await;
        respond(adopted.map(|tier| AdoptTierResponse { tier }))
    }

    async fn set_quota(&self, (proof, request): Call<SetQuota>) -> Reply<SetQuota> {
        let quota = request.into_inner().quota.unwrap_or_default();
        let set = self.quotas.set(&proof, &quota).await;
        respond(set.map(|()| SetQuotaResponse {}))
    }

    async fn delete_quota(&self, (proof, request): Call<DeleteQuota>) -> Reply<DeleteQuota> {
        let key = request.into_inner().key.unwrap_or_default();
        let deleted = self.quotas.delete(&proof, &key).await;
        respond(deleted.map(|()| DeleteQuotaResponse {}))
    }

    async fn list_quotas(&self, (proof, request): Call<ListQuotas>) -> Reply<ListQuotas> {
        let count = self.catalog.view().quotas().count();
        let list = List::of(&request, count).await;
        let quotas = self.quotas.list(&proof);
        list.made(Ok(ListQuotasResponse { quotas }))
    }

    async fn watch_cluster(&self, ((), request): Call<WatchCluster>) -> Reply<WatchCluster> {
        let visible = visibility(&request, &[]).await?;
        respond(watch_stream::events(
            self.placement
                .watch_cluster(visible, request.get_ref().only_unwell),
            &self.catalog,
            self.stopping.clone(),
            *request.get_ref(),
            room_of(&request),
        ))
    }
}
