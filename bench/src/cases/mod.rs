//! What is measured, one case a file. A case starts its own brokers on empty directories, and says what it aims at.

mod backup;
mod cluster_idle;
mod cpu_study;
mod delay;
mod failover;
mod groups;
mod http;
mod idle;
mod latency;
mod memory;
mod nodes;
mod overload;
mod regression;
mod replicas;
mod restart;
mod scaling;
mod security;
mod size;
mod soak;
mod space;
mod start;
mod storm;
mod telemetry;
mod tenants;
mod typed;
mod unary;
mod volumes;

use std::{collections::BTreeMap, time::Duration};

use anyhow::Result;
use clap::ValueEnum;
pub(crate) use delay::enter_namespace;
pub(crate) use groups::Part;
use kelda_proto::partitioner::partition_for_key;

use crate::{
    Plan,
    raw::Until,
    report::{Goal, Measure},
};

const KIB: usize = 1024;
const MIB: usize = 1024 * KIB;
/// Runs of one build differ by more than this, so a closer goal would judge the noise.
const UNCHANGED: Goal = Goal::AtLeast(0.95);

/// A case, or all of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Case {
    /// Everything below, one after the other.
    All,
    /// 200 producers that each send one record of 50 bytes a call.
    Unary,
    /// One producer with one record of 1 KiB in flight.
    Latency,
    /// Small records over Connect and the plain route beside gRPC: see --earlier.
    Http,
    /// Memory and CPU of a node that has nothing to do.
    Idle,
    /// Anonymous and file-backed memory of an idle node, fresh and after use, also with 1,000 partitions: see --entries.
    Memory,
    /// Memory, files and threads of three nodes that use all features for an hour: see --soak-minutes.
    Soak,
    /// From an empty directory to the first ack.
    Start,
    /// From kill -9 with much stored to serving again.
    Restart,
    /// Bytes on the disk for each byte of payload.
    Space,
    /// Commits, batches and a restart as more is stored: see --stored-gib.
    Size,
    /// Reading many volumes cold, deleting 10 GiB, and the space of mixed retention.
    Volumes,
    /// Backup and restore beside consume and produce: see --backup-mib.
    Backup,
    /// CPU and memory of three nodes with 1,000 partitions that have nothing to do.
    ClusterIdle,
    /// From kill -9 of a node with a third of 1,000 leaders until all are writable.
    Failover,
    /// Packed batches to three replicas beside one.
    Replicas,
    /// Three replicas over links with a delay beside links without.
    Delay,
    /// CPU of three idle nodes by component, untuned and as they come.
    CpuStudy,
    /// Three nodes on one core with other work, until they have come to rest.
    Storm,
    /// One honest producer beside clients that take all they can get.
    Overload,
    /// One tenant's producer beside 200 connections of another that send the costliest requests.
    Tenants,
    /// Quotas, traces and a scrape beside a node without them.
    Telemetry,
    /// Tokens, grants and TLS beside a node without them.
    Security,
    /// Typed topics beside untyped ones, and a filter in the broker: see --earlier.
    Typed,
    /// Consumer groups and queues: see --part.
    Groups,
    /// CPU and memory of a unit with ten times the partitions, consumer groups, members and backlog.
    Scaling,
    /// 25 nodes beside 5: their start, idle cost and failover.
    Nodes,
    /// Batches, replicas, failover and idle cost beside --earlier; `all` skips it without that.
    Regression,
    /// Small records and batches on one node beside --earlier, in short rounds; `all` skips it without that.
    Rates,
}

impl Case {
    /// Its name on the command line.
    pub(crate) fn name(self) -> String {
        let value = self.to_possible_value().expect("no case is skipped");
        value.get_name().to_owned()
    }

    /// The cases that it stands for.
    pub(crate) fn each(self) -> Vec<Self> {
        match self {
            Self::All => Self::value_variants()
                .iter()
                .copied()
                .filter(|case| *case != Self::All)
                .collect(),
            single => vec![single],
        }
    }

    /// Measures a single case.
    pub(crate) fn measure(self, plan: &Plan) -> Result<Vec<Measure>> {
        match self {
            Self::All => {
                let measures = self.each().into_iter().map(|case| case.measure(plan));
                Ok(measures.collect::<Result<Vec<_>>>()?.concat())
            }
            Self::Unary => unary::measure(plan),
            Self::Latency => latency::measure(plan),
            Self::Idle => idle::measure(plan),
            Self::Memory => memory::measure(plan),
            Self::Soak => soak::measure(plan),
            Self::Start => start::measure(plan),
            Self::Restart => restart::measure(plan),
            Self::Space => space::measure(plan),
            Self::Size => size::measure(plan),
            Self::Volumes => volumes::measure(plan),
            Self::Backup => backup::measure(plan),
            Self::ClusterIdle => cluster_idle::measure(plan),
            Self::Failover => failover::measure(plan),
            Self::Replicas => replicas::measure(plan),
            Self::CpuStudy => cpu_study::measure(plan),
            Self::Storm => storm::measure(plan),
            Self::Overload => overload::measure(plan),
            Self::Tenants => tenants::measure(plan),
            Self::Telemetry => telemetry::measure(plan),
            Self::Security => security::measure(plan),
            Self::Typed => typed::measure(plan),
            Self::Http => http::measure(plan),
            Self::Delay => delay::measure(plan),
            Self::Groups => Ok(groups::measure(plan)),
            Self::Scaling => scaling::measure(plan),
            Self::Nodes => nodes::measure(plan),
            Self::Regression => regression::measure(plan),
            Self::Rates => regression::measure_rates(plan),
        }
    }
}

/// For each partition, the lowest number whose digits are a key that belongs there.
fn key_for_each(partitions: u32) -> Vec<u32> {
    let mut keys = BTreeMap::new();
    let mut number = 0_u32;
    while keys.len() < partitions as usize {
        let partition = partition_for_key(number.to_string().as_bytes(), partitions);
        keys.entry(partition).or_insert(number);
        number += 1;
    }
    keys.into_values().collect()
}

/// Runs clients on this thread, with a runtime of their own, so that no connection outlives them.
fn block_on<T>(clients: impl Future<Output = Result<T>>) -> Result<T> {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_all().build()?.block_on(clients)
}

/// How long the raw disk is measured: enough for a median, and it does not fill the disk's cache for the runs behind it.
fn until(plan: &Plan) -> Until {
    Until {
        time: plan.run.min(Duration::from_secs(3)),
        writes: u32::MAX,
    }
}

/// Size for people.
fn size(bytes: usize) -> String {
    if bytes >= MIB {
        format!("{} MiB", bytes / MIB)
    } else {
        format!("{} KiB", bytes / KIB)
    }
}

/// Options of `kelda bench produce` for packed batches of about `bytes`, of records of 1 KiB.
fn batch_options(bytes: usize) -> Vec<String> {
    // Enough to keep the disk busy, as a client that wants throughput would choose.
    let in_flight = if bytes >= MIB { "8" } else { "16" };
    let options = [
        "--mode",
        "batch",
        "--record-bytes",
        "1024",
        "--in-flight",
        in_flight,
        "--batch-bytes",
    ];
    options
        .into_iter()
        .map(str::to_owned)
        .chain([bytes.to_string()])
        .collect()
}

/// Options of `kelda bench produce` for many small producers.
const UNARY_OPTIONS: [&str; 6] = [
    "--mode",
    "unary",
    "--record-bytes",
    "50",
    "--producers",
    "200",
];
