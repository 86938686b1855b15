//! Checks that this node can use its store, and that the store is the cluster's.
//!
//! Nodes recognise the store by a marker, and not by its address, so a bucket may be copied to another place. A probe runs at
//! the start, when the catalog changes its facts about the store, and on request. Only a failed one is repeated.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use crc_fast::{CrcAlgorithm, checksum};
use kelda_machine::{
    catalog::Catalog,
    protocol::{FOURTH, THIRD},
};
use kelda_proto::internal::v1::catalog_command::{Command, ReportTier};
use kelda_telemetry::{Metrics, clock};
use kelda_tier::{Store, StoreError, names};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use super::{CHECK_TIMEOUT, Tier, TierState, hand_over::others_with_store, marker_name};
use crate::{
    directory::{Directory, logs},
    random,
};

/// Least time between two probes, however many are requested.
const PAUSE: Duration = Duration::from_millis(250);
const RETRY_MAX: Duration = Duration::from_secs(30);
/// The partitions whose newest objects identify a store without a marker.
const WITNESSES_MAX: usize = 32;

const OWNER_TEXT: &[u8] =
    b"While this object exists, a copy of the Kelda cluster deletes nothing here.\n";
const MOVING_TEXT: &str = "the store has moved, so readers wait for the objects that it lacks: give all nodes the new --tier, copy objects from the former store until `kelda topic verify` misses none, and then run `kelda cluster adopt-tier`";

/// The texts never have the cluster's id, which is a secret of nodes without keys.
struct Problem(TierState, String);

impl From<StoreError> for Problem {
    fn from(error: StoreError) -> Self {
        Self(TierState::Failing, error.to_string())
    }
}

/// Runs until the broker ends.
pub(crate) async fn run(
    tier: Arc<Tier>,
    directory: watch::Receiver<Arc<Directory>>,
    metrics: Arc<Metrics>,
) {
    let (mut catalog, mut requests) = (tier.catalog.watch(), tier.requests.subscribe());
    if catalog
        .wait_for(|it| it.node(tier.node).is_some())
        .await
        .is_err()
    {
        return;
    }
    let (mut proposal, mut retry) = (None, PAUSE);
    loop {
        let (request, before) = (*requests.borrow_and_update(), facts(&tier.catalog.view()));
        let start = Instant::now();
        let problem = probe(&tier, &directory, &mut proposal).await.err();
        if facts(&tier.catalog.view()) != before {
            continue;
        }
        let Problem(state, problem) = problem.unwrap_or(Problem(TierState::Ok, String::new()));
        let awaits_upgrade = state == TierState::Waiting && tier.catalog.view().protocol() < THIRD;
        let works = awaits_upgrade || matches!(state, TierState::Ok | TierState::Copy);
        metrics.tier().set_usable(works);
        metrics.tier().set_shared(state == TierState::Copy);
        publish(&tier, request, start, state, problem);
        retry = if works {
            PAUSE
        } else {
            (retry * 2).min(RETRY_MAX)
        };
        sleep(PAUSE).await;
        let changed = async { catalog.wait_for(|it| facts(it) != before).await.is_ok() };
        // All only watch.
        tokio::select! {
            goes_on = changed => if !goes_on { return; },
            _ = requests.changed() => {}
            () = sleep(retry), if !works => {}
        }
    }
}

/// The facts of the catalog on which the result of a probe depends.
fn facts(catalog: &Catalog) -> (u64, [u32; 2], usize, [bool; 3]) {
    let is_seen = catalog.tier().nodes.iter().any(|it| it.sees_marker);
    let flags = [catalog.tier().is_moving, is_seen, catalog.may_be_copy()];
    // If one node has lost the marker, all may have, and then no leader should hand over.
    let lacking = catalog.tier().nodes.iter().filter(|it| !it.sees_marker);
    let tier = catalog.tier();
    let numbers = [tier.inherited_count, catalog.protocol()];
    (tier.marker, numbers, lacking.count(), flags)
}

fn publish(tier: &Tier, request: u64, start: Instant, state: TierState, problem: String) {
    let before = tier.status();
    if (before.state, before.problem.is_empty()) != (state, problem.is_empty()) {
        let location = before.location;
        match state {
            TierState::Ok if problem.is_empty() => {
                tracing::info!(location, "the store of tiered topics works");
            }
            _ => tracing::warn!(
                location,
                problem,
                "the store of tiered topics needs attention"
            ),
        }
    }
    tier.probed.send_modify(|probed| {
        probed.requests = request;
        probed.late_end = (start.elapsed() + PAUSE >= CHECK_TIMEOUT).then(Instant::now);
        probed.status.state = state;
        probed.status.problem = problem;
        probed.status.check_time_ms = clock::now_ms();
    });
}

async fn probe(
    tier: &Tier,
    directory: &watch::Receiver<Arc<Directory>>,
    proposal: &mut Option<u64>,
) -> Result<(), Problem> {
    // This comes first, since reads need neither the right to write nor a majority of the catalog.
    let mut marker = tier.find_marker().await?;
    tier.probed.send_modify(|probed| probed.marker = marker);
    let store = identify(tier).await?;
    tier.probed.send_modify(|probed| probed.store = store);
    let backups = tier.with_store(|store| async move { store.find_backups().await });
    if let Some(backups) = backups.await? {
        let text = format!(
            "the location overlaps with the backups in {backups}: give --tier a prefix of its own"
        );
        return Err(Problem(TierState::SharedWithBackups, text));
    }
    let known = tier.catalog.view().tier().clone();
    // A lifecycle rule expires the marker long before any segment, since it is written only once.
    if marker == 0
        && has_newest_objects(tier, directory).await == Ok(true)
        && has_any_marker(tier).await == Ok(false)
    {
        tier.put_marker(&known.root, known.marker).await?;
        marker = known.marker;
        tier.probed.send_modify(|probed| probed.marker = marker);
    }
    if known.marker != 0 {
        report(tier, marker).await?;
    }
    let catalog = tier.catalog.view();
    if marker == 0 && !catalog.is_tier_free() {
        let advice = match others_with_store(tier).is_empty() {
            true => {
                "copy all objects of the former store to this one; if that store is lost for good, run `kelda cluster adopt-tier`"
            }
            false => {
                "other nodes have it, so give all nodes the same --tier, or copy all objects of their store to this one"
            }
        };
        let text = format!("the store lacks the cluster's marker: {advice}");
        return Err(Problem(TierState::OtherStore, text));
    }
    let root = match marker {
        0 => catalog.cluster_id(),
        _ => catalog.tier().root.as_str(),
    };
    let (folder, name) = (root.to_owned(), names::probe(root, tier.node.0));
    tier.with_store(|store| exercise(store, folder, name))
        .await?;
    if catalog.protocol() < THIRD {
        let text =
            "the store works, but some nodes are too old for tiered topics: upgrade all nodes";
        return Err(Problem(TierState::Waiting, text.to_owned()));
    }
    if marker == 0 {
        return propose_marker(tier, root, proposal).await;
    }
    if tier.is_folder_taken().await? {
        let text = "the store has objects of another cluster with the same id, such as a copy of this one: give --tier a prefix of its own";
        return Err(Problem(TierState::OtherStore, text.to_owned()));
    }
    // The check before a deletion repeats it after a failure.
    let _ = tier.announce().await;
    check_owner(tier, root, marker).await?;
    match tier.catalog.view().tier().is_moving {
        true => Err(Problem(TierState::Ok, MOVING_TEXT.to_owned())),
        false => Ok(()),
    }
}

/// A copy of the store has its marker, but not this number.
async fn identify(tier: &Tier) -> Result<u64, StoreError> {
    let identity = tier.with_store(|store| async move { store.identity().await });
    let text = format!("{} {}", identity.await?, tier.status().location);
    Ok(checksum(CrcAlgorithm::Crc64Nvme, text.as_bytes()).max(1))
}

/// Whether this node's replicas have objects, and the store has the newest one of each.
async fn has_newest_objects(
    tier: &Tier,
    directory: &watch::Receiver<Arc<Directory>>,
) -> Result<bool, StoreError> {
    let directory = Arc::clone(&directory.borrow());
    let newest = directory
        .topics()
        .flat_map(|it| logs(it))
        .filter_map(|log| {
            let object = log
                .raft_group
                .with_state(|it| it.tier_objects().last().copied())?;
            Some(names::object(&tier.place(log)?.folder(), &object))
        });
    let newest = Vec::from_iter(newest.take(WITNESSES_MAX));
    drop(directory);
    for name in &newest {
        if !tier.has(name.clone()).await? {
            return Ok(false);
        }
    }
    Ok(!newest.is_empty())
}

/// A store that the cluster has replaced still has its former marker, and may have the newest objects too.
async fn has_any_marker(tier: &Tier) -> Result<bool, StoreError> {
    let root = tier.catalog.view().tier().root.clone();
    let prefix = names::marker(&root, "");
    tier.with_store(|store| async move {
        let next = store.list(&root, Some(&prefix), 1).await?;
        Ok(next.iter().any(|it| it.name.starts_with(&prefix)))
    })
    .await
}

/// Makes each kind of request that tiering needs.
async fn exercise(store: Arc<dyn Store>, folder: String, name: String) -> Result<(), StoreError> {
    let text = Bytes::from_static(names::LABEL_TEXT);
    let label = async {
        // All nodes share it, and some stores take only one write a second for an object.
        match store.size(names::LABEL).await {
            Ok(_) => Ok(()),
            Err(_) => store.put(names::LABEL, text.clone()).await,
        }
    };
    tokio::try_join!(label, store.put(&name, text.clone())).map_err(cannot("write"))?;
    let (read, listed) = tokio::join!(
        store.get(&name, 0..text.len() as u64),
        store.list(&folder, None, 1)
    );
    let deleted = store.delete(std::slice::from_ref(&name)).await;
    if read.map_err(cannot("read"))? != text {
        return Err(StoreError::Failed(
            "the store returns other bytes than it was given".to_owned(),
        ));
    }
    listed.map_err(cannot("list"))?;
    deleted.map_err(cannot("delete"))
}

fn cannot(verb: &'static str) -> impl Fn(StoreError) -> StoreError {
    move |error| StoreError::Failed(format!("the node cannot {verb} objects: {error}"))
}

/// The first proposal that the catalog gets wins. A repeat has the same id, so that it leaves no further object.
async fn propose_marker(
    tier: &Tier,
    root: &str,
    proposal: &mut Option<u64>,
) -> Result<(), Problem> {
    let new = random().map_err(|error| Problem(TierState::Failing, error.to_string()))?;
    let marker = *proposal.get_or_insert(new);
    let name = marker_name(root, marker);
    tier.put_note(names::owner(root), OWNER_TEXT).await?;
    tier.put_marker(root, marker).await?;
    commit(tier, Command::ReportTier(report_of(tier, marker))).await?;
    *proposal = None;
    if tier.catalog.view().tier().marker != marker {
        tier.with_store(|store| async move { store.delete(&[name]).await })
            .await?;
    }
    let text = "the node has not seen the new marker of the store yet";
    Err(Problem(TierState::Waiting, text.to_owned()))
}

/// A cluster owns the objects if one of its nodes is no copy, or if the operator has deleted the owner's object.
async fn check_owner(tier: &Tier, root: &str, marker: u64) -> Result<(), Problem> {
    if tier.has_conflict().await? {
        let text = "two clusters have written to the same folder of the store, as after the start of a disk snapshot, so no object is deleted: stop the other one for good or give it a copy of the store, and then run `kelda cluster adopt-tier`";
        return Err(Problem(TierState::Copy, text.to_owned()));
    }
    let catalog = tier.catalog.view();
    let is_copy = catalog.tier_node(tier.node).is_none_or(|it| it.is_copy);
    let has_owner = tier.has(names::owner(root)).await?;
    if is_copy && has_owner {
        let text = "the cluster runs on copied or recovered data directories, so it deletes no objects: if the original cluster will never use this store again, run `kelda cluster adopt-tier`";
        return Err(Problem(TierState::Copy, text.to_owned()));
    }
    if catalog.may_be_copy() {
        commit(tier, Command::OwnTier(marker)).await?;
    }
    if !has_owner {
        tier.put_note(names::owner(root), OWNER_TEXT).await?;
    }
    Ok(())
}

async fn report(tier: &Tier, marker: u64) -> Result<(), Problem> {
    let known = tier.catalog.view().tier_node(tier.node).copied();
    let report = report_of(tier, marker);
    if known.is_some_and(|it| {
        (it.origin, it.sees_marker) == (tier.origin, marker != 0)
            && [0, it.store].contains(&report.store)
    }) {
        return Ok(());
    }
    commit(tier, Command::ReportTier(report)).await
}

pub(super) fn report_of(tier: &Tier, marker: u64) -> ReportTier {
    let has_store = marker != 0 && tier.catalog.view().protocol() >= FOURTH;
    ReportTier {
        node: tier.node.0,
        origin: tier.origin,
        marker,
        store: if has_store {
            tier.probed.borrow().store
        } else {
            0
        },
        incarnation: 0,
    }
}

async fn commit(tier: &Tier, command: Command) -> Result<(), Problem> {
    if tier.commit(command).await {
        return Ok(());
    }
    let text = "the catalog has not recorded the check of the store yet: most nodes must run";
    Err(Problem(TierState::Waiting, text.to_owned()))
}
