//! Checks the store of tiered topics. A running node does that itself, since it may have other keys than this program.

use std::{collections::BTreeMap, process, slice, time::Duration};

use bytes::Bytes;
use kelda_client::{Client, Error};
use kelda_proto::v1::{GetClusterStatsRequest, GetClusterStatsResponse, TierState};
use kelda_server::config::TierStore;
use kelda_tier::{Store, StoreError};
use tokio::time::timeout;

use super::{
    cluster::Contact,
    finding::{Check, Finding},
};
use crate::{
    commands::{
        node_names::NodeNames,
        reading::Reader,
        topic::tier::{damage, store_problem},
    },
    output::counted,
};

const TIER: Check = Check("tier");
const FIX_ACCESS: &str = "check that the bucket or directory exists, and that the node's endpoint and keys let it write, read, list and delete there";
const FIX_OBJECT: &str = "put the object back (the node's log names its topic), then read these offsets again and run `kelda topic verify`; see KeldaTierDamaged in docs/run/alerts.md";
const FIX_SAME: &str = "start every node with the same --tier";
const FIX_BACKUPS: &str = "keep backups and tiered topics in separate locations";

/// For a node that does not run.
pub(super) async fn from_here(tier: &TierStore, limit: Duration) -> Finding {
    let location = &tier.location;
    match timeout(limit, exercise(tier.store.as_ref())).await {
        Ok(Ok(None)) => TIER.ok(format!(
            "this machine can write, read and delete in {location}"
        )),
        Ok(Ok(Some(backups))) => TIER.failed(
            format!("{location} overlaps with the backups in {backups}"),
            FIX_BACKUPS,
        ),
        Ok(Err(error)) => TIER.failed(error.to_string(), FIX_ACCESS),
        Err(_) => TIER.failed(
            format!("{location} does not answer within {limit:?}"),
            FIX_ACCESS,
        ),
    }
}

/// Returns the location of backups that are in the way, and then writes nothing.
async fn exercise(store: &dyn Store) -> Result<Option<String>, StoreError> {
    let backups = store.find_backups().await?;
    if backups.is_none() {
        let name = format!("probe-doctor-{}", process::id());
        store.put(&name, Bytes::from_static(b"\n")).await?;
        let read = store.get(&name, 0..1).await;
        store.delete(slice::from_ref(&name)).await?;
        read?;
    }
    Ok(backups)
}

/// Lets all nodes test their stores. A cluster without tiered storage has no findings.
pub(super) async fn of_nodes(contact: &Contact, limit: Duration) -> Vec<Finding> {
    let options = Reader::new(&contact.address, &contact.security, limit).options();
    let asking = Box::pin(async {
        let client = Client::try_connect(options).await?;
        let request = GetClusterStatsRequest {
            check_tier: true,
            ..Default::default()
        };
        let response = client.stats_service().get_cluster_stats(request).await?;
        Ok::<_, Error>(response.into_inner())
    });
    let cause = match timeout(limit, asking).await {
        Ok(Ok(stats)) => return judge(&stats, &NodeNames::of(&contact.reading.nodes)),
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("no answer within {limit:?}"),
    };
    let has_tier = contact.reading.status.tier.is_some();
    Vec::from_iter(has_tier.then(|| TIER.skipped(format!("the nodes cannot be asked: {cause}"))))
}

fn judge(stats: &GetClusterStatsResponse, names: &NodeNames) -> Vec<Finding> {
    if stats.nodes.iter().all(|it| it.tier.is_none()) {
        return Vec::new();
    }
    let mut alike = BTreeMap::<_, Vec<u64>>::new();
    for node in &stats.nodes {
        let key = node
            .tier
            .as_ref()
            .map(|it| (it.state(), &it.location, store_problem(it)));
        alike.entry(key).or_default().push(node.node_id);
    }
    let mut findings = Vec::from_iter(alike.into_iter().map(|(key, nodes)| {
        let on = |problem: &str| format!("on {}: {problem}", names.list(&nodes));
        match key {
            None => TIER.warning(
                on("--tier is not set, so no topic can become tiered"),
                FIX_SAME,
            ),
            Some((_, location, None)) => {
                let nodes = counted(nodes.len(), "node");
                TIER.ok(format!("{nodes} can write, read and delete in {location}"))
            }
            Some((state, _, Some(problem))) => of_problem(state, on(&problem)),
        }
    }));
    for node in &stats.nodes {
        if let Some(damage) = node.tier.as_ref().and_then(damage) {
            let name = names.list(&[node.node_id]);
            findings.push(TIER.failed(format!("on {name}: {damage}"), FIX_OBJECT));
        }
    }
    if !stats.missing_node_ids.is_empty() {
        let silent = names.list(&stats.missing_node_ids);
        findings.push(TIER.skipped(format!("no answer from {silent}")));
    }
    findings
}

fn of_problem(state: TierState, detail: String) -> Finding {
    match state {
        TierState::Failing => TIER.failed(detail, FIX_ACCESS),
        TierState::Missing | TierState::OtherStore => TIER.failed(detail, FIX_SAME),
        TierState::SharedWithBackups => TIER.failed(detail, FIX_BACKUPS),
        TierState::Copy => {
            TIER.warning(detail, "see docs/run/tiering.md before you adopt the store")
        }
        TierState::Ok | TierState::Waiting | TierState::Unspecified => TIER.warning(
            detail,
            "if it lasts for a minute, see the node's log and docs/run/tiering.md",
        ),
    }
}
