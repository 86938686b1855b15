//! Asks all live nodes for their replicas of partitions that may have lost their majority.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures::future::try_join_all;
use kelda_consensus::{CatalogView, RECOVERABLE_AFTER};
use kelda_machine::protocol::SECOND;
use kelda_proto::internal::v1::{
    InspectReplicasRequest, InspectReplicasResponse, InspectedReplica,
};
use kelda_types::{NodeId, RaftGroupId};
use tokio::time::{Instant, sleep, timeout};

use super::{Overview, Placement};
use crate::{
    Error,
    catalog::wait_for_version,
    directory::{Directory, NotOpen},
    peer::peer_client,
};

/// Most partitions of one survey.
pub(super) const SURVEYED_MAX: usize = 1000;
/// How long the nodes may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// Enough for a node that has just died to count as lost.
const PATIENCE: Duration = RECOVERABLE_AFTER.saturating_add(Duration::from_secs(2));
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// The answers of all nodes that are not lost.
pub(super) struct Survey {
    pub(super) catalog: CatalogView,
    pub(super) live: BTreeSet<NodeId>,
    /// Has every Raft group that was asked about.
    pub(super) replicas: BTreeMap<RaftGroupId, BTreeMap<NodeId, InspectedReplica>>,
}

type Select<'a> = &'a (dyn Fn(&CatalogView, &Overview) -> Result<Vec<RaftGroupId>, Error> + Sync);

impl Placement {
    /// Surveys the Raft groups that `select` names, once every node has either answered or been silent for long enough.
    pub(super) async fn survey(&self, select: Select<'_>) -> Result<Survey, Error> {
        self.readiness.check()?;
        let deadline = Instant::now() + PATIENCE;
        loop {
            let survey = timeout(ANSWER_TIMEOUT, self.survey_once(select)).await;
            match survey.unwrap_or(Err(Error::NotReady)) {
                Err(Error::NotReady | Error::NoCatalogLeader) if Instant::now() < deadline => {
                    sleep(RETRY_INTERVAL).await;
                }
                survey => return survey,
            }
        }
    }

    async fn survey_once(&self, select: Select<'_>) -> Result<Survey, Error> {
        let overview = self.overviews.overview_soon().await;
        let overview = overview.ok_or(Error::NoCatalogLeader)?;
        wait_for_version(&self.catalog, overview.catalog_version).await?;
        let catalog = self.catalog.view();
        if catalog.protocol() < SECOND {
            return Err(Error::NotUpgraded { protocol: SECOND });
        }
        let selected = select(&catalog, &overview)?;
        // Two views, since this node may be the one that is cut off.
        let is_live = |node: &NodeId| {
            *node == self.raft_groups.node()
                || overview.hears(*node)
                || self.raft_groups.silence(*node) < RECOVERABLE_AFTER
        };
        let live: BTreeSet<NodeId> = catalog
            .present_nodes()
            .map(|it| it.id)
            .filter(is_live)
            .collect();
        let request = InspectReplicasRequest {
            groups: selected.iter().map(|id| id.0).collect(),
            catalog_version: catalog.version(),
        };
        let mut answers =
            try_join_all(live.iter().map(|node| self.inspect_on(*node, &request))).await?;
        let replicas = selected.into_iter().map(|id| {
            let answers = live.iter().zip(&mut answers);
            let found = answers.filter_map(|(node, it)| Some((*node, it.replicas.remove(&id.0)?)));
            (id, found.collect())
        });
        Ok(Survey {
            replicas: replicas.collect(),
            catalog,
            live,
        })
    }

    async fn inspect_on(
        &self,
        node: NodeId,
        request: &InspectReplicasRequest,
    ) -> Result<InspectReplicasResponse, Error> {
        if node == self.raft_groups.node() {
            return self.inspect_here(request).await;
        }
        let mut client = peer_client(&self.raft_groups, node).map_err(|_| Error::NotReady)?;
        let response = client.inspect_replicas(request.clone()).await;
        Ok(response.map_err(|_| Error::NotReady)?.into_inner())
    }

    /// Describes this node's replicas of some Raft groups.
    pub async fn inspect_here(
        &self,
        request: &InspectReplicasRequest,
    ) -> Result<InspectReplicasResponse, Error> {
        self.readiness.check()?;
        if request.groups.len() > SURVEYED_MAX {
            return Err(Error::invalid(
                "groups",
                format!("must be at most {SURVEYED_MAX}"),
            ));
        }
        let mut directory = self.lookup.watch();
        let current = directory.wait_for(|it| it.version >= request.catalog_version);
        let directory = match timeout(ANSWER_TIMEOUT, current).await {
            Ok(Ok(directory)) => directory.clone(),
            _ => return Err(Error::NotReady),
        };
        let groups = request.groups.iter().copied();
        let found = try_join_all(
            groups
                .clone()
                .map(|id| self.inspect(&directory, RaftGroupId(id))),
        )
        .await?;
        let replicas = groups.zip(found).filter_map(|(id, it)| Some((id, it?)));
        Ok(InspectReplicasResponse {
            replicas: replicas.collect(),
        })
    }

    async fn inspect(
        &self,
        directory: &Directory,
        id: RaftGroupId,
    ) -> Result<Option<InspectedReplica>, Error> {
        let catalog = self.catalog.view();
        // It was deleted just now, and the next survey leaves it out.
        let (topic, number) = catalog.partition_of_group(id).ok_or(Error::NotReady)?;
        let handle = directory.topics.get(topic).ok_or(Error::NotReady)?;
        let closed = |damaged: bool| InspectedReplica {
            damaged,
            opening: !damaged,
            ..InspectedReplica::default()
        };
        Ok(Some(
            match handle.slot_of(number, id).ok_or(Error::NotReady)? {
                Ok(partition) if partition.raft_group.is_fenced() => closed(false),
                Ok(partition) => partition.raft_group.inspect().await,
                Err(NotOpen::Corrupt(_)) => closed(true),
                Err(_) if handle.is_replica(number, self.raft_groups.node()) => closed(false),
                Err(NotOpen::Failed) => closed(false),
                Err(NotOpen::Elsewhere) => return Ok(None),
                Err(NotOpen::Fenced) => {
                    let stored = self
                        .raft_groups
                        .inspect_stored(id, handle.topic.has_records());
                    stored
                        .await
                        .unwrap_or_else(|error| closed(error.damage().is_some()))
                }
            },
        ))
    }
}
