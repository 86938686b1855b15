//! Telling about the cluster, changing where partitions are, and quotas.

use kelda_proto::v1::{
    AdoptTierRequest, AdoptTierResponse, DeleteQuotaRequest, DrainNodeRequest, ErrorReason,
    GetAssignmentPlanRequest, GetAssignmentPlanResponse, GetStatusRequest, GetStatusResponse,
    ListLostPartitionsRequest, ListNodesRequest, ListQuotasRequest, LostPartition, Node, Quota,
    QuotaInfo, QuotaKey, RebalanceRequest, RebalanceResponse, RecoverPartitionRequest,
    RemoveNodeRequest, RemoveNodeResponse, SetQuotaRequest, TransferLeadershipRequest,
    WatchClusterResponse,
};
use tonic::Streaming;

use crate::client::{Called, Client, cluster_service};
use crate::error::Error;

/// Tells about the cluster and changes it. Calls are repeated as [`crate::Options::retry`] says, at the next server if the
/// one in use does not answer.
#[derive(Clone)]
pub struct Cluster {
    client: Client,
}

impl Cluster {
    pub(crate) fn new(client: Client) -> Self {
        Cluster { client }
    }

    /// Status of the node that answers, and of the cluster as it sees it.
    pub async fn status(&self) -> Result<GetStatusResponse, Error> {
        let called = self.client.call(|channel| {
            let request = self.client.request(GetStatusRequest {});
            async move { cluster_service(channel).get_status(request).await }
        });
        called.await.result
    }

    /// The nodes in ascending order of id.
    pub async fn nodes(&self) -> Result<Vec<Node>, Error> {
        let called = self.client.call(|channel| {
            let request = self.client.request(ListNodesRequest {});
            async move { cluster_service(channel).list_nodes(request).await }
        });
        Ok(called.await.result?.nodes)
    }

    /// What would be moved now to make the cluster even.
    pub async fn assignment_plan(&self) -> Result<GetAssignmentPlanResponse, Error> {
        let called = self.client.call(|channel| {
            let request = GetAssignmentPlanRequest { moves_max: 0 };
            let request = self.client.request(request);
            async move { cluster_service(channel).get_assignment_plan(request).await }
        });
        called.await.result
    }

    /// Carries the plan out now.
    pub async fn rebalance(&self) -> Result<RebalanceResponse, Error> {
        let called = self.client.call(|channel| {
            let request = self.client.request(RebalanceRequest {});
            async move { cluster_service(channel).rebalance(request).await }
        });
        called.await.result
    }

    /// Empties a node, or takes that back.
    pub async fn drain_node(&self, request: DrainNodeRequest) -> Result<Node, Error> {
        let called = self.client.call(|channel| {
            let request = self.client.request(request);
            async move { cluster_service(channel).drain_node(request).await }
        });
        let node = called.await.result?.node;
        node.ok_or(Error::Protocol {
            detail: "an answer lacks its node",
        })
    }

    /// Takes a node out of the cluster.
    pub async fn remove_node(
        &self,
        request: RemoveNodeRequest,
    ) -> Result<RemoveNodeResponse, Error> {
        let called = self.client.call(|channel| {
            let request = self.client.request(request);
            async move { cluster_service(channel).remove_node(request).await }
        });
        let Called { result, unsure } = called.await;
        match result {
            // By an attempt that seemed to fail.
            Err(error) if unsure && error.reason() == Some(ErrorReason::UnknownNode) => {
                Ok(RemoveNodeResponse {
                    removed: true,
                    replica_count: 0,
                })
            }
            result => result,
        }
    }

    /// Makes another replica the leader of a partition.
    pub async fn transfer_leadership(
        &self,
        request: TransferLeadershipRequest,
    ) -> Result<(), Error> {
        let called = self.client.call(|channel| {
            let request = self.client.request(request.clone());
            async move { cluster_service(channel).transfer_leadership(request).await }
        });
        called.await.result.map(drop)
    }

    /// The partitions that have lost their majority, from all pages.
    pub async fn lost_partitions(
        &self,
        mut request: ListLostPartitionsRequest,
    ) -> Result<Vec<LostPartition>, Error> {
        let mut all = Vec::new();
        loop {
            let called = self.client.call(|channel| {
                let request = self.client.request(request.clone());
                async move { cluster_service(channel).list_lost_partitions(request).await }
            });
            let page = called.await.result?;
            all.extend(page.partitions);
            if page.next_page_token.is_empty() {
                return Ok(all);
            }
            request.page_token = page.next_page_token;
        }
    }

    /// Forces a lost partition to go on with what is left of it. This may lose acknowledged records.
    pub async fn recover_partition(&self, lost: &LostPartition) -> Result<(), Error> {
        let called = self.client.call(|channel| {
            let request = self.client.request(RecoverPartitionRequest {
                topic: lost.topic.clone(),
                topic_id: lost.topic_id,
                partition: lost.partition,
                survivor_id: lost.survivor_id,
                recovery_count: lost.recovery_count,
            });
            async move { cluster_service(channel).recover_partition(request).await }
        });
        called.await.result.map(drop)
    }

    /// Makes the store of the node that answers this cluster's alone. It has worked if the state in the answer is OK, without a problem.
    pub async fn adopt_tier(&self, request: AdoptTierRequest) -> Result<AdoptTierResponse, Error> {
        let called = self.client.call(|channel| {
            let request = self.client.request(request);
            async move { cluster_service(channel).adopt_tier(request).await }
        });
        called.await.result
    }

    /// The quotas in force on the node that answers, in ascending order of scope, name and kind.
    pub async fn quotas(&self) -> Result<Vec<QuotaInfo>, Error> {
        let called = self.client.call(|channel| {
            let request = self.client.request(ListQuotasRequest {});
            async move { cluster_service(channel).list_quotas(request).await }
        });
        Ok(called.await.result?.quotas)
    }

    /// Sets a quota, or changes its rate.
    pub async fn set_quota(&self, quota: Quota) -> Result<(), Error> {
        let request = SetQuotaRequest { quota: Some(quota) };
        let called = self.client.call(|channel| {
            let request = self.client.request(request.clone());
            async move { cluster_service(channel).set_quota(request).await }
        });
        called.await.result.map(drop)
    }

    /// Deletes a quota. Succeeds also if there is none.
    pub async fn delete_quota(&self, key: QuotaKey) -> Result<(), Error> {
        let request = DeleteQuotaRequest { key: Some(key) };
        let called = self.client.call(|channel| {
            let request = self.client.request(request.clone());
            async move { cluster_service(channel).delete_quota(request).await }
        });
        called.await.result.map(drop)
    }

    /// The state of the cluster, and then each change.
    ///
    /// It resumes a broken stream as a following [`crate::Consumer`] does. Then a change removes the nodes and topics that have
    /// gone meanwhile, and the whole state comes again.
    pub async fn watch(&self) -> Result<Streaming<WatchClusterResponse>, Error> {
        Box::pin(crate::watch::watch(&self.client)).await
    }
}
