//! Only a leader uploads and reads objects, so a node without the cluster's store hands its tiered partitions over.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use kelda_consensus::Groups;
use kelda_machine::catalog::{Catalog, TopicRange};
use kelda_proto::{
    internal::v1::{
        MeasureRequest,
        catalog_command::{Command, ReportTier},
    },
    v1,
};
use kelda_telemetry::clock;
use kelda_types::NodeId;
use tokio::{sync::watch, time::sleep};

use super::{Tier, TierState};
use crate::{
    directory::{Directory, logs},
    log::Log,
    peer,
};

/// If the marker comes or goes for all nodes, they have this long to report it before anything moves.
const PAUSE: Duration = Duration::from_secs(2);
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(2);
/// Failed requests cause no probe while the last one is younger.
const PROBE_AGE_MIN_MS: u64 = 5000;

impl Tier {
    /// Checks the store after a failed upload or read, if another node could take over.
    pub(crate) fn note_failure(&self) {
        let status = self.status();
        // A probe that has failed repeats itself.
        if matches!(status.state, TierState::Ok | TierState::Copy)
            && clock::now_ms().abs_diff(status.check_time_ms) >= PROBE_AGE_MIN_MS
            && !others_with_store(self).is_empty()
        {
            self.request_probe();
        }
    }
}

/// The nodes that lack the store while a topic needs it and another node has it. An outage for all does not change that.
pub(crate) fn nodes_without_store(catalog: &Catalog) -> BTreeSet<NodeId> {
    if !catalog.tier().nodes.iter().any(|it| it.sees_marker) {
        return BTreeSet::new();
    }
    let nodes = catalog.nodes().map(|node| node.id);
    let mut nodes: BTreeSet<_> = nodes.filter(|id| !has_store(catalog, *id)).collect();
    let mut topics = catalog.topics_from(TopicRange::default());
    if !nodes.is_empty() && !topics.any(|it| it.was_tiered()) {
        nodes.clear();
    }
    nodes
}

fn has_store(catalog: &Catalog, node: NodeId) -> bool {
    catalog.tier_node(node).is_some_and(|it| it.sees_marker)
}

pub(super) fn others_with_store(tier: &Tier) -> Vec<NodeId> {
    let catalog = tier.catalog.view();
    let nodes = catalog.nodes().map(|node| node.id);
    nodes
        .filter(|id| *id != tier.node && has_store(&catalog, *id))
        .collect()
}

/// Runs until the broker ends.
pub(crate) async fn run(
    tier: Arc<Tier>,
    directory: watch::Receiver<Arc<Directory>>,
    raft_groups: Groups,
) {
    // Either ends only with the broker.
    tokio::select! {
        () = Box::pin(follow_reports(&tier, &directory, &raft_groups)) => {}
        () = Box::pin(report_lost_access(&tier, &raft_groups)) => {}
    }
}

/// Withdraws this node's report if the store fails here, but works elsewhere. The next probe that finds the marker renews it.
async fn report_lost_access(tier: &Tier, raft_groups: &Groups) {
    let mut probed = tier.changes();
    loop {
        let known = tier.catalog.view().tier_node(tier.node).copied();
        let is_failing = tier.status().state == TierState::Failing;
        if let Some(known) = known.filter(|it| it.sees_marker && is_failing) {
            for other in others_with_store(tier) {
                if works_only_on(other, tier, raft_groups).await {
                    let report = ReportTier {
                        node: known.id,
                        origin: known.origin,
                        ..ReportTier::default()
                    };
                    if tier.commit(Command::ReportTier(report)).await {
                        // The store may have returned meanwhile.
                        tier.request_probe();
                    }
                    break;
                }
            }
        }
        if probed.changed().await.is_err() {
            return;
        }
    }
}

/// Whether the store fails here both before and after it works there. The start or the end of an outage does not look so.
async fn works_only_on(other: NodeId, tier: &Tier, raft_groups: &Groups) -> bool {
    let mut checked_ms = None;
    // The last result comes first, so that an outage does not use up the checks of operators.
    for check_tier in [false, true] {
        let request = MeasureRequest {
            node: true,
            check_tier,
            ..MeasureRequest::default()
        };
        let response = peer::measure(raft_groups, other, &request).await;
        let Some(status) = response.and_then(|it| it.node?.tier) else {
            return false;
        };
        let works = matches!(status.state(), v1::TierState::Ok | v1::TierState::Copy);
        // A check that has not ended in time repeats the last result.
        let is_stale = checked_ms.replace(status.check_time_ms) == Some(status.check_time_ms);
        if !works || is_stale || tier.find_marker().await.is_ok() {
            return false;
        }
    }
    true
}

async fn follow_reports(
    tier: &Tier,
    directory: &watch::Receiver<Arc<Directory>>,
    raft_groups: &Groups,
) {
    let mut catalog = tier.catalog.watch();
    let lacks_store = |it: &Catalog| nodes_without_store(it).contains(&tier.node);
    while catalog
        .wait_for(|it| lacks_store(it) || correction(tier, it).is_some())
        .await
        .is_ok()
    {
        let report = correction(tier, &tier.catalog.view());
        if let Some(report) = report {
            tier.commit(Command::ReportTier(report)).await;
        }
        sleep(PAUSE).await;
        for log in led_logs(directory) {
            hand_over(tier, &log, raft_groups).await;
        }
    }
}

/// A node that has restarted without `--tier` runs no probe, so it withdraws its last report here.
fn correction(tier: &Tier, catalog: &Catalog) -> Option<ReportTier> {
    let known = catalog.tier_node(tier.node)?;
    (known.sees_marker && tier.config.is_none()).then_some(ReportTier {
        node: known.id,
        origin: known.origin,
        ..ReportTier::default()
    })
}

fn led_logs(directory: &watch::Receiver<Arc<Directory>>) -> Vec<Arc<Log>> {
    let (directory, mut led) = (directory.borrow().clone(), Vec::new());
    for topic in directory.topics().filter(|it| it.topic.was_tiered()) {
        led.extend(logs(topic).into_iter().filter(|it| it.may_lead()).cloned());
    }
    led
}

async fn hand_over(tier: &Tier, log: &Log, raft_groups: &Groups) {
    let (catalog, raft_group) = (tier.catalog.view(), log.raft_group.group());
    if has_store(&catalog, tier.node) {
        return;
    }
    for next in raft_group.members().voters {
        // A node with a slow link would hand the partition back.
        let is_fit = has_store(&catalog, next) && !raft_groups.is_far(next);
        if is_fit && raft_group.transfer_to(next, HAND_OVER_TIMEOUT).await {
            return;
        }
    }
}
