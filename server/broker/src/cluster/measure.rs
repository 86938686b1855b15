//! Figures that both the statistics and the calls about topics need.

use std::time::Duration;

use kelda_consensus::Groups;
use kelda_machine::catalog::Topic;
use kelda_proto::{
    internal::v1::{MeasureRequest, MeasureResponse},
    v1,
};
use kelda_types::NodeId;
use tokio::time::timeout;

use crate::{log::Log, peer::peer_client};

/// How long another node may take to answer.
pub(crate) const NODE_TIMEOUT: Duration = Duration::from_secs(1);
/// The same if it first tests its store, for which it waits up to 2 s.
const CHECK_TIMEOUT: Duration = Duration::from_secs(3);

/// The figures of another node, if it answers in time.
pub(crate) async fn ask(
    raft_groups: &Groups,
    node: NodeId,
    request: &MeasureRequest,
) -> Option<MeasureResponse> {
    if raft_groups.is_lost(node) {
        return None;
    }
    let limit = match request.check_tier {
        true => CHECK_TIMEOUT,
        false => NODE_TIMEOUT,
    };
    let mut client = peer_client(raft_groups, node).ok()?;
    let response = timeout(limit, client.measure(request.clone())).await;
    Some(response.ok()?.ok()?.into_inner())
}

/// The two tiers as this replica has them, if the topic is or was tiered.
pub(crate) fn tiers(topic: &Topic, log: &Log) -> Option<v1::PartitionTier> {
    if !topic.was_tiered() {
        return None;
    }
    let view = log.raft_group.view();
    let lag = topic.config.tiered().then(|| log.upload_lag());
    Some(v1::PartitionTier {
        local_start_offset: view.keep_from.offset.max(view.log_start).into(),
        uploaded_end_offset: view.upload_from().into(),
        local_bytes: log.raft_group.stored_bytes().cast_signed(),
        uploaded_bytes: view.tier.bytes.cast_signed(),
        pending_bytes: lag.as_ref().map_or(0, |it| it.bytes.cast_signed()),
        upload_lag_ms: lag.map_or(0, |it| milliseconds(it.overdue)),
    })
}

pub(super) fn milliseconds(time: Duration) -> i64 {
    i64::try_from(time.as_millis()).unwrap_or(i64::MAX)
}
