//! What a scrape shows of the broker's state, read when it asks.

use std::{collections::BTreeMap, sync::Arc};

use crate::{
    broker::Broker,
    telemetry::Series,
    types::{NodeId, lock::Locked as _},
};

/// Shows the broker's state in its metrics. It does not keep the broker alive.
pub(in crate::broker) fn register(broker: &Broker) {
    cluster(broker);
    replicas(broker);
    peers(broker);
    storage(broker);
    database(broker);
    sessions(broker);
}

fn gauge(
    broker: &Broker,
    name: &'static str,
    help: &'static str,
    read: fn(&Broker) -> Option<i64>,
) {
    let read = reader(broker, move |broker, series| {
        if let Some(value) = read(broker) {
            series.show(value as f64, &[]);
        }
    });
    broker
        .shared
        .metrics
        .instruments()
        .observe_gauges(name, help, read);
}

/// Calls `read` as long as the broker lives.
fn reader<F>(broker: &Broker, read: F) -> impl Fn(&Series<'_>) + use<F>
where
    F: Fn(&Broker, &Series<'_>),
{
    let shared = Arc::downgrade(&broker.shared);
    let decompression = broker.decompression.clone();
    move |series| {
        if let Some(shared) = shared.upgrade() {
            let broker = Broker {
                shared,
                decompression: decompression.clone(),
                site: None,
            };
            read(&broker, series);
        }
    }
}

fn cluster(broker: &Broker) {
    let register = |name, help, read| gauge(broker, name, help, read);
    register(
        "kelda.ready",
        "1 if the node is ready to serve, otherwise 0.",
        |broker| Some(i64::from(*broker.shared.ready.borrow())),
    );
    register(
        "kelda.topics",
        "Number of topics in the cluster.",
        |broker| i64::try_from(broker.shared.catalog.view().topic_count()).ok(),
    );
    register(
        "kelda.partitions",
        "Number of partitions in the cluster.",
        |broker| i64::try_from(broker.shared.catalog.view().partition_count()).ok(),
    );
    register(
        "kelda.leaderless_partitions",
        "Number of partitions without a leader, as far as this node knows.",
        |broker| i64::try_from(broker.leaderless_partitions()).ok(),
    );
    register(
        "kelda.closed_replicas",
        "Number of replicas on this node that are damaged or fail to run; the log says why.",
        |broker| i64::try_from(broker.closed_replicas()).ok(),
    );
    register(
        "kelda.lagging_replicas",
        "Number of replicas that have been behind for 10 seconds or more, of partitions that this node leads.",
        |broker| i64::try_from(broker.shared.lagging_replicas.locked().len()).ok(),
    );
    register(
        "kelda.quiesced_partitions",
        "Number of replicated partitions that are idle.",
        |broker| i64::try_from(broker.quiesced_partitions()).ok(),
    );
    register(
        "kelda.catalog.term",
        "Raft term of the catalog; each election starts a new one.",
        |broker| Some(broker.shared.catalog.group().term().cast_signed()),
    );
    register(
        "kelda.partition_terms",
        "Sum of the Raft terms of the partitions with a replica on this node; each election adds at least 1.",
        |broker| Some(broker.partition_terms().cast_signed()),
    );
}

fn storage(broker: &Broker) {
    let register = |name, help, read| gauge(broker, name, help, read);
    register(
        "kelda.storage.used_bytes",
        "Disk space that the data files use, in bytes.",
        |broker| Some(broker.disk_status().ok()?.used_bytes.cast_signed()),
    );
    register(
        "kelda.storage.free_bytes",
        "Free space on the disk of the data files, in bytes.",
        |broker| broker.disk_status().ok()?.free_on_disk(),
    );
    register(
        "kelda.storage.reusable_bytes",
        "Estimated space that deleted records still take in the data files, in bytes.",
        |broker| Some(broker.disk_status().ok()?.reusable_bytes.cast_signed()),
    );
    register(
        "kelda.storage.floor_bytes",
        "Free disk space below which the node takes no records, in bytes.",
        |broker| Some(broker.disk_status().ok()?.floor_bytes.cast_signed()),
    );
    register(
        "kelda.storage.writable",
        "1 if there is enough free disk space for the node to take records, otherwise 0.",
        |broker| {
            broker.disk_status().ok()?;
            Some(i64::from(broker.shared.storage.takes_records()))
        },
    );
}

fn database(broker: &Broker) {
    gauge(
        broker,
        "kelda.storage.volumes",
        "Number of files that hold records.",
        |broker| Some(broker.shared.storage.statistics().volumes.cast_signed()),
    );
    gauge(
        broker,
        "kelda.storage.metadata_bytes",
        "Disk space that the metadata database uses, in bytes.",
        |broker| {
            Some(
                broker
                    .shared
                    .storage
                    .statistics()
                    .metadata_bytes
                    .cast_signed(),
            )
        },
    );
    broker.shared.metrics.instruments().observe_counters(
        "kelda.storage.cache_reads",
        "Number of database pages read, by whether its cache had them.",
        reader(broker, |broker, series| {
            let caches = broker.shared.storage.statistics();
            series.show(caches.cache_hits as f64, &[("result", "hit")]);
            series.show(caches.cache_misses as f64, &[("result", "miss")]);
        }),
    );
}

fn replicas(broker: &Broker) {
    let register = |name, help, read| gauge(broker, name, help, read);
    register(
        "kelda.replicas",
        "Number of replicas that run on this node.",
        |broker| i64::try_from(broker.directory().partitions().count()).ok(),
    );
    register(
        "kelda.led_partitions",
        "Number of partitions that this node leads.",
        |broker| Some(broker.this_node(&broker.catalog())?.leader_count.into()),
    );
    register(
        "kelda.under_replicated_partitions",
        "Number of partitions led by this node with fewer voters in sync than they should have.",
        |broker| i64::try_from(under_replicated(broker)).ok(),
    );
    register(
        "kelda.silent_nodes",
        "Number of other nodes from which this one gets no heartbeats.",
        |broker| i64::try_from(broker.shared.raft_groups.silent().borrow().len()).ok(),
    );
}

fn peers(broker: &Broker) {
    let instruments = broker.shared.metrics.instruments();
    let help = "Number of Raft log entries that another node lacks, of the partitions that this node leads.";
    instruments.observe_gauges("kelda.replica_lag.entries", help, reader(broker, show_lags));
    instruments.observe_counters(
        "kelda.peer.silences",
        "Number of times the heartbeats of another node stopped.",
        reader(broker, |broker, series| {
            let raft_groups = &broker.shared.raft_groups;
            show_peers(broker, series, |node| {
                Some(raft_groups.silences(node) as f64)
            });
        }),
    );
    instruments.observe_gauges(
        "kelda.clock_skew_seconds",
        "Time by which the clock of another node is ahead of this node's.",
        reader(broker, |broker, series| {
            let skews = broker.shared.raft_groups.peers().clocks().skews_ms();
            let skews: BTreeMap<NodeId, i64> = skews.into_iter().collect();
            show_peers(broker, series, |node| {
                Some(*skews.get(&node)? as f64 / 1000.0)
            });
        }),
    );
}

fn under_replicated(broker: &Broker) -> usize {
    let (directory, me) = (broker.directory(), broker.node());
    let lagging = broker.shared.lagging_replicas.locked().clone();
    let places = directory
        .topics()
        .flat_map(|it| it.topic.partitions.iter().zip(it.slots()));
    let short = places.filter(|(placed, slot)| {
        let Some(led) = slot.as_ref().ok().and_then(|it| it.raft_group.led()) else {
            return false;
        };
        let is_in_sync = |node: &&NodeId| {
            **node == me
                || (broker.shared.raft_groups.lives(**node)
                    && !lagging.contains(&(placed.group, **node)))
        };
        led.members.voters.iter().filter(is_in_sync).count() < placed.replicas.len()
    });
    short.count()
}

fn show_lags(broker: &Broker, series: &Series<'_>) {
    let mut lags = BTreeMap::<NodeId, u64>::new();
    let directory = broker.directory();
    for (end, members) in directory
        .partitions()
        .filter_map(|it| it.raft_group.replication())
    {
        for (node, matched) in members {
            *lags.entry(node).or_default() += end.0.saturating_sub(matched.unwrap_or_default().0);
        }
    }
    show_peers(broker, series, |node| {
        Some(lags.get(&node).copied().unwrap_or(0) as f64)
    });
}

/// Shows a value for each other node of the cluster.
fn show_peers(broker: &Broker, series: &Series<'_>, read: impl Fn(NodeId) -> Option<f64>) {
    let catalog = broker.catalog();
    for node in catalog.nodes().filter(|node| node.id != broker.node()) {
        if let Some(value) = read(node.id) {
            series.show(value, &[("peer", &node.name)]);
        }
    }
}

fn sessions(broker: &Broker) {
    gauge(
        broker,
        "kelda.sessions",
        "Number of producer sessions that the replicas of this node remember.",
        |broker| {
            let directory = broker.directory();
            let logs = directory.partitions().filter_map(|it| it.log().ok());
            i64::try_from(logs.map(|it| it.raft_group.session_count()).sum::<usize>()).ok()
        },
    );
    gauge(
        broker,
        "kelda.session.bytes",
        "Approximate memory that producer sessions use, in bytes.",
        |broker| i64::try_from(broker.shared.raft_groups.session_bytes()).ok(),
    );
    gauge(
        broker,
        "kelda.sessions_forgotten",
        "Number of producer sessions forgotten since the node started.",
        |broker| i64::try_from(broker.shared.raft_groups.sessions_forgotten()).ok(),
    );
}
