//! Whether the seeds take connections, for gossip and for calls between nodes.

use std::{
    io,
    net::{SocketAddr, UdpSocket},
    time::Duration,
};

use futures::future::join_all;
use kelda_server::{
    config::{Config, peer_address},
    types::Address,
};
use tokio::net::{TcpStream, lookup_host};

use super::{
    directory,
    finding::{Check, Finding},
};
use crate::output::counted;

const SEEDS: Check = Check("seeds");
const FIX: &str =
    "start that node, open its --cluster-port and that port + 1000, or correct --seeds";

#[derive(PartialEq)]
enum Seed {
    ThisNode,
    Reached,
}

pub(super) async fn check(config: &Config, timeout: Duration) -> Vec<Finding> {
    let outcomes = join_all(config.seeds.iter().map(|it| reach(it, config, timeout))).await;
    let reached = outcomes
        .iter()
        .filter(|it| **it == Ok(Seed::Reached))
        .count();
    // A member knows the other nodes, and founders wait for each other.
    let cannot_join = reached == 0 && config.bootstrap_expect == 0 && !directory::has_data(config);
    let problems = outcomes.into_iter().filter_map(Result::err).map(|problem| {
        if cannot_join {
            SEEDS.failed(problem, FIX)
        } else {
            SEEDS.warning(problem, FIX)
        }
    });
    let problems: Vec<Finding> = problems.collect();
    match (problems.len(), reached) {
        (0, 0) => vec![SEEDS.skipped("--seeds names no other node")],
        (0, _) => vec![SEEDS.ok(format!(
            "reached {} on both TCP ports",
            counted(reached, "seed")
        ))],
        _ => problems,
    }
}

async fn reach(seed: &Address, config: &Config, timeout: Duration) -> Result<Seed, String> {
    let found = within(timeout, lookup_host(seed.to_string())).await;
    let mut found = found.map_err(|error| format!("cannot resolve seed {seed}: {error}"))?;
    let listener = SocketAddr::new(config.address, config.cluster_port);
    let advertised = within(
        timeout,
        lookup_host(config.advertised_to_nodes().or(listener)),
    )
    .await;
    let advertised = Vec::from_iter(advertised.into_iter().flatten());
    if found.any(|it| is_own(it, config) || advertised.contains(&it)) {
        return Ok(Seed::ThisNode);
    }
    for address in [seed.clone()].into_iter().chain(peer_address(seed)) {
        within(timeout, TcpStream::connect(address.to_string()))
            .await
            .map_err(|error| format!("cannot connect to {address}: {error}"))?;
    }
    Ok(Seed::Reached)
}

fn is_own(seed: SocketAddr, config: &Config) -> bool {
    let is_local = || UdpSocket::bind((seed.ip(), 0)).is_ok();
    seed.port() == config.cluster_port
        && (seed.ip() == config.address || (config.address.is_unspecified() && is_local()))
}

async fn within<T>(timeout: Duration, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    tokio::time::timeout(timeout, work).await?
}
