//! Changes the catalog, and finds out how current this node's copy of it is.

use std::time::Duration;

use kelda_consensus::{CatalogGroup, ChangeError, Changed, Groups};
use kelda_proto::internal::v1::{CatalogCommand, GetOverviewRequest, catalog_command::Command};
use kelda_telemetry::clock;
use tokio::time::{sleep, timeout};

use super::{Error, peer::peer_client, timing::POLL_INTERVAL};

/// Longest wait for a response of the catalog's leader.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Commits a command through the catalog's leader. This node may not have applied it yet.
pub(super) async fn commit(
    catalog: &CatalogGroup,
    command: Command,
) -> Result<Changed, ChangeError> {
    let command = CatalogCommand {
        time_ms: clock::now_ms(),
        command: Some(command),
    };
    catalog.change(&command).await
}

/// Waits until this node has applied a version of the catalog.
pub(super) async fn wait_for_version(catalog: &CatalogGroup, version: u64) -> Result<(), Error> {
    let mut view = catalog.watch();
    let applied = view.wait_for(|view| view.version() >= version);
    applied.await.map(|_| ()).map_err(|_| Error::NotReady)
}

/// A version that includes every change that was acknowledged before this call. Only the leader can tell: a node that comes
/// back remembers its old leader, but not what that leader has done since.
pub(super) async fn newest_version(catalog: &CatalogGroup, raft_groups: &Groups) -> u64 {
    loop {
        if let Some(version) = request_version(catalog, raft_groups).await {
            return version;
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// The version of the catalog, if a quorum confirms that this node leads it.
pub(super) async fn version_if_leader(catalog: &CatalogGroup) -> Option<u64> {
    let leads = catalog.group().confirm_lead().await;
    leads.then(|| catalog.view().version())
}

async fn request_version(catalog: &CatalogGroup, raft_groups: &Groups) -> Option<u64> {
    let leader = catalog.group().leader()?;
    if leader == raft_groups.node() {
        return version_if_leader(catalog).await;
    }
    let mut client = peer_client(raft_groups, leader).ok()?;
    let request = GetOverviewRequest {
        only_catalog_version: true,
        ..GetOverviewRequest::default()
    };
    let response = timeout(RESPONSE_TIMEOUT, client.get_overview(request)).await;
    let response = response.ok()?.ok()?.into_inner();
    (!response.not_leader).then_some(response.catalog_version)
}
