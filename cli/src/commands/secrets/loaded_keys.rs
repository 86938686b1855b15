//! Asks a cluster whether all its nodes have loaded a file of cluster keys.
//!
//! A node that has other keys, or is silent, stops a rotation. A cluster that cannot be asked does so only if the command line names
//! it: scripts also rotate keys on machines that reach no node.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use futures::future::join_all;
use kelda_client::Client;
use kelda_proto::v1::{GetClusterStatsRequest, Node};
use kelda_server::config::secrets::{CLUSTER_KEY, POLL_INTERVAL};
use kelda_tls::peer::Key;
use tokio::time::{sleep, timeout};

use crate::{
    client::{ClientOptions, refused},
    failure::Failure,
    output::write_stderr,
    page,
    parse::metrics::Metrics,
    printable::printable,
};

/// How long nodes get to load a file that was just copied, unless `--timeout` is on the command line.
const WAIT: Duration = POLL_INTERVAL.saturating_mul(3);
const PAUSE: Duration = Duration::from_millis(500);

/// What is known of the keys of a node.
enum Loaded {
    /// Their fingerprints, with the primary first.
    Keys(Vec<String>),
    Silent,
    /// It runs, but does not say, for this reason.
    Unknown(Failure),
}

/// Fails if a node may lack exactly these keys. `ca_file` finds the context of the cluster.
pub(super) async fn check(
    mut options: ClientOptions,
    ca_file: &Path,
    keys: &[Key],
) -> Result<(), Failure> {
    let is_named = options.typed.iter().any(|it| it != "timeout");
    let wanted = Vec::from_iter(keys.iter().map(Key::fingerprint));
    let unchecked = |cause: Failure| {
        let what = format!("cannot check that all nodes have loaded {CLUSTER_KEY}");
        if is_named {
            return Err(cause.context(what));
        }
        write_stderr(&format!("warning: {what}: {cause}"));
        write_stderr(&format!(
            "note: copy the new file only after every node has logged the fingerprints {}",
            wanted.join(",")
        ));
        Ok(())
    };
    let nodes = match Box::pin(wait_for(&mut options, ca_file, &wanted)).await {
        Ok(nodes) => nodes,
        Err(failure) => return unchecked(failure),
    };
    let faults = Vec::from_iter(nodes.iter().filter_map(|it| fault(it, &wanted)));
    if !faults.is_empty() {
        return Err(Failure::failed(format!(
            "not all nodes have loaded {CLUSTER_KEY}, which has {}: {}: copy the file to them and start them, or add --force",
            wanted.join(","),
            printable(&faults.join("; "))
        )));
    }
    nodes
        .into_iter()
        .try_for_each(|(name, loaded)| match loaded {
            Loaded::Unknown(cause) => unchecked(cause.context(printable(&name))),
            Loaded::Keys(_) | Loaded::Silent => Ok(()),
        })
}

/// The nodes by name, once none is behind or the time is up.
async fn wait_for(
    options: &mut ClientOptions,
    ca_file: &Path,
    wanted: &[String],
) -> Result<Vec<(String, Loaded)>, Failure> {
    if !options.resolve_for_ca(ca_file)? {
        return Err(Failure::usage("give --context or --server"));
    }
    let client = options.connect().await?;
    let is_typed = options.is_typed("timeout");
    let (wait, began) = (
        if is_typed { options.timeout } else { WAIT },
        Instant::now(),
    );
    loop {
        let nodes = ask(&client, options).await?;
        let mut lists = nodes.iter().filter_map(|(_, loaded)| match loaded {
            Loaded::Keys(keys) => Some(keys),
            Loaded::Silent | Loaded::Unknown(_) => None,
        });
        let is_foreign = |keys: &Vec<String>| keys.iter().all(|it| !wanted.contains(it));
        if lists.clone().count() > 0 && lists.all(is_foreign) {
            return Err(Failure::failed(format!(
                "the cluster at {} has none of its keys: name the right one with --context",
                options.target.servers.join(", ")
            )));
        }
        if began.elapsed() >= wait || nodes.iter().all(|it| fault(it, wanted).is_none()) {
            return Ok(nodes);
        }
        sleep(PAUSE).await;
    }
}

async fn ask(client: &Client, options: &ClientOptions) -> Result<Vec<(String, Loaded)>, Failure> {
    let mut nodes = client.cluster().nodes().await?;
    // A node without a cluster port has no use for keys.
    nodes.retain(|it| it.peer_address.is_some());
    let mut service = client.stats_service();
    let asking = service.get_cluster_stats(GetClusterStatsRequest::default());
    let stats = timeout(options.timeout, Box::pin(asking)).await;
    let stats = stats.map_err(|_| Failure::failed("the node does not answer in time"))?;
    let stats = &stats.map_err(refused)?.into_inner().nodes;
    let asking = nodes.into_iter().map(|node| async move {
        let loaded = match stats.iter().find(|it| it.node_id == node.id) {
            None => Loaded::Silent,
            Some(it) if it.cluster_key_fingerprints.is_empty() => {
                let shown = shown_in_metrics(&node, options).await;
                shown.map_or_else(Loaded::Unknown, Loaded::Keys)
            }
            Some(it) => Loaded::Keys(it.cluster_key_fingerprints.clone()),
        };
        (node.name, loaded)
    });
    Ok(join_all(asking).await)
}

/// A node of release 0.3 has its keys only there, and does not pass on those of the others.
async fn shown_in_metrics(node: &Node, options: &ClientOptions) -> Result<Vec<String>, Failure> {
    let security = &options.target.security;
    let page = page::get(&node.address, "/metrics", security, options.timeout).await?;
    if !page.status().is_success() {
        let cause = page::refusal(&page).unwrap_or_else(|| page.status().to_string());
        return Err(Failure::failed(cause));
    }
    let metrics = Metrics::parse(&String::from_utf8_lossy(page.body()));
    let mut keys = Vec::from_iter(metrics.series("kelda_cluster_key_info").map(|(it, _)| it));
    keys.sort_by_key(|it| it.get("role") != Some("primary"));
    let fingerprints = keys.into_iter().filter_map(|it| it.get("fingerprint"));
    Ok(fingerprints.map(str::to_owned).collect())
}

/// Why a node stops the rotation. The order of its secondary keys does not matter.
fn fault((name, loaded): &(String, Loaded), wanted: &[String]) -> Option<String> {
    match loaded {
        Loaded::Silent => Some(format!("{name} does not answer")),
        Loaded::Keys(keys) if keys.is_empty() => Some(format!("{name} has no key")),
        Loaded::Keys(keys) => {
            let has_all =
                keys.first() == wanted.first() && wanted.iter().all(|it| keys.contains(it));
            (!has_all).then(|| format!("{name} has {}", keys.join(",")))
        }
        Loaded::Unknown(_) => None,
    }
}
