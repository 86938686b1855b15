//! What a scrape shows of the broker's state, read when it asks.

use std::{cmp::Reverse, collections::BTreeMap, sync::Arc, time::Duration};

use kelda_telemetry::{Metrics, Series};
use kelda_types::NodeId;

use super::{placement::closed, status::NodeStatus};

/// Holds of retention that have a series of their own, for each reason.
const HOLDS_MAX: usize = 100;
const OTHER: &str = "(other)";

/// Shows the node's state in its metrics. The gauges hold only a weak reference, so that the storage can close.
pub(crate) fn register(status: &Arc<NodeStatus>, metrics: &Metrics) {
    cluster(status, metrics);
    replicas(status, metrics);
    peers(status, metrics);
    storage(status, metrics);
    database(status, metrics);
    sessions(status, metrics);
    metrics.instruments().observe_gauges(
        "kelda.retention.hold_seconds",
        "Time for which a consumer group has kept records that retention would delete, in partitions that this node leads.",
        reader(status, show_holds),
    );
}

fn gauge(
    status: &Arc<NodeStatus>,
    metrics: &Metrics,
    name: &'static str,
    help: &'static str,
    read: fn(&NodeStatus) -> Option<i64>,
) {
    let read = reader(status, move |status, series| {
        if let Some(value) = read(status) {
            series.show(value as f64, &[]);
        }
    });
    metrics.instruments().observe_gauges(name, help, read);
}

/// Calls `read` as long as `status` lives.
fn reader<F>(status: &Arc<NodeStatus>, read: F) -> impl Fn(&Series<'_>) + use<F>
where
    F: Fn(&NodeStatus, &Series<'_>),
{
    let status = Arc::downgrade(status);
    move |series| {
        if let Some(status) = status.upgrade() {
            read(&status, series);
        }
    }
}

fn cluster(status: &Arc<NodeStatus>, metrics: &Metrics) {
    let register = |name, help, read| gauge(status, metrics, name, help, read);
    register(
        "kelda.ready",
        "1 if the node is ready to serve, otherwise 0.",
        |status| Some(i64::from(status.readiness.is_ready())),
    );
    register(
        "kelda.catching_up_replicas",
        "Number of replicas that must catch up before /health/ready passes.",
        |status| i64::try_from(status.readiness.catching_up().borrow().unwrap_or(0)).ok(),
    );
    register(
        "kelda.topics",
        "Number of topics in the cluster.",
        |status| i64::try_from(status.catalog.view().topic_count()).ok(),
    );
    register(
        "kelda.partitions",
        "Number of partitions in the cluster.",
        |status| i64::try_from(status.catalog.view().partition_count()).ok(),
    );
    register(
        "kelda.leaderless_partitions",
        "Number of partitions without a leader, as far as this node knows.",
        |status| i64::try_from(status.leaderless_partitions()).ok(),
    );
    register(
        "kelda.closed_replicas",
        "Number of replicas on this node that are damaged or fail to run; the log says why.",
        |status| {
            i64::try_from(closed(&status.lookup.directory(), status.raft_groups.node()).len()).ok()
        },
    );
    register(
        "kelda.lagging_replicas",
        "Number of replicas that have been behind for 10 seconds or more, of partitions that this node leads.",
        |status| i64::try_from(status.placement.lagging_replicas().len()).ok(),
    );
    register(
        "kelda.quiesced_partitions",
        "Number of partitions with a replica on this node that are idle.",
        |status| i64::try_from(status.quiesced_partitions()).ok(),
    );
    register(
        "kelda.catalog.term",
        "Raft term of the catalog; each election starts a new one.",
        |status| Some(status.catalog.group().term().cast_signed()),
    );
    register(
        "kelda.partition_terms",
        "Sum of the Raft terms of the partitions with a replica on this node; each election adds at least 1.",
        |status| Some(status.partition_terms().cast_signed()),
    );
}

fn storage(status: &Arc<NodeStatus>, metrics: &Metrics) {
    let register = |name, help, read| gauge(status, metrics, name, help, read);
    register(
        "kelda.storage.used_bytes",
        "Disk space that the data files use, in bytes.",
        |status| Some(status.disk_status().ok()?.used_bytes.cast_signed()),
    );
    register(
        "kelda.storage.free_bytes",
        "Free space on the disk of the data files, in bytes.",
        |status| status.disk_status().ok()?.free_on_disk(),
    );
    register(
        "kelda.storage.reusable_bytes",
        "Estimated space that deleted records still take in the data files, in bytes.",
        |status| Some(status.disk_status().ok()?.reusable_bytes.cast_signed()),
    );
    register(
        "kelda.storage.floor_bytes",
        "Free disk space below which the node takes no records, in bytes.",
        |status| Some(status.disk_status().ok()?.floor_bytes.cast_signed()),
    );
    register(
        "kelda.storage.writable",
        "1 if there is enough free disk space for the node to take records, otherwise 0.",
        |status| {
            status.disk_status().ok()?;
            Some(i64::from(status.storage.takes_records()))
        },
    );
}

fn database(status: &Arc<NodeStatus>, metrics: &Metrics) {
    gauge(
        status,
        metrics,
        "kelda.storage.volumes",
        "Number of files that hold records.",
        |status| Some(status.storage.statistics().volumes.cast_signed()),
    );
    gauge(
        status,
        metrics,
        "kelda.storage.metadata_bytes",
        "Disk space that the metadata database uses, in bytes.",
        |status| Some(status.storage.statistics().metadata_bytes.cast_signed()),
    );
    metrics.instruments().observe_counters(
        "kelda.storage.cache_reads",
        "Number of database pages read, by whether its cache had them.",
        reader(status, |status, series| {
            let caches = status.storage.statistics();
            series.show(caches.cache_hits as f64, &[("result", "hit")]);
            series.show(caches.cache_misses as f64, &[("result", "miss")]);
        }),
    );
}

fn replicas(status: &Arc<NodeStatus>, metrics: &Metrics) {
    let register = |name, help, read| gauge(status, metrics, name, help, read);
    register(
        "kelda.replicas",
        "Number of replicas that run on this node.",
        |status| i64::try_from(status.lookup.directory().partitions().count()).ok(),
    );
    register(
        "kelda.led_partitions",
        "Number of partitions that this node leads.",
        |status| {
            Some(
                status
                    .this_node(&status.catalog.view())?
                    .leader_count
                    .into(),
            )
        },
    );
    register(
        "kelda.under_replicated_partitions",
        "Number of partitions led by this node with fewer voters in sync than they should have.",
        |status| i64::try_from(under_replicated(status)).ok(),
    );
    register(
        "kelda.silent_nodes",
        "Number of other nodes from which this one gets no heartbeats.",
        |status| i64::try_from(status.raft_groups.silent().borrow().len()).ok(),
    );
}

fn peers(status: &Arc<NodeStatus>, metrics: &Metrics) {
    let instruments = metrics.instruments();
    let help = "Number of Raft log entries that another node lacks, of the partitions that this node leads.";
    instruments.observe_gauges("kelda.replica_lag.entries", help, reader(status, show_lags));
    instruments.observe_counters(
        "kelda.peer.silences",
        "Number of times the heartbeats of another node stopped.",
        reader(status, |status, series| {
            let raft_groups = &status.raft_groups;
            show_peers(status, series, |node| {
                Some(raft_groups.silences(node) as f64)
            });
        }),
    );
    instruments.observe_gauges(
        "kelda.clock_skew_seconds",
        "Time by which the clock of another node is ahead of this node's.",
        reader(status, |status, series| {
            let skews = status.raft_groups.peers().clocks().skews_ms();
            let skews: BTreeMap<NodeId, i64> = skews.into_iter().collect();
            show_peers(status, series, |node| {
                Some(*skews.get(&node)? as f64 / 1000.0)
            });
        }),
    );
}

fn under_replicated(status: &NodeStatus) -> usize {
    let (directory, me) = (status.lookup.directory(), status.raft_groups.node());
    let lagging = status.placement.lagging_replicas();
    let places = directory
        .topics()
        .flat_map(|it| it.topic.partitions.iter().zip(it.slots()));
    let short = places.filter(|(placed, slot)| {
        let Some(led) = slot.as_ref().ok().and_then(|it| it.raft_group.led()) else {
            return false;
        };
        let is_in_sync = |node: &&NodeId| {
            **node == me
                || (status.raft_groups.lives(**node) && !lagging.contains(&(placed.group, **node)))
        };
        led.members.voters.iter().filter(is_in_sync).count() < placed.replicas.len()
    });
    short.count()
}

fn show_holds(status: &NodeStatus, series: &Series<'_>) {
    let directory = status.lookup.directory();
    let mut longest = BTreeMap::<_, Duration>::new();
    for log in directory.partitions().filter_map(|it| it.log().ok()) {
        let present = (status.placement.hold_of)(log);
        if let Some((hold, since)) = present.filter(|_| log.may_lead()) {
            let time = longest
                .entry((hold.waiting, &log.topic, hold.group))
                .or_default();
            *time = since.elapsed().max(*time);
        }
    }
    for (waiting, reason) in [(false, "blocked"), (true, "waiting")] {
        let mut holds: Vec<_> = longest.iter().filter(|(key, _)| key.0 == waiting).collect();
        holds.sort_by_key(|(_, time)| Reverse(**time));
        let show = |time: Duration, topic: &str, group: &str| {
            let labels = [("topic", topic), ("group", group), ("reason", reason)];
            series.show(time.as_secs_f64(), &labels);
        };
        for ((_, topic, group), time) in holds.iter().take(HOLDS_MAX) {
            show(**time, topic, group);
        }
        let rest = holds.get(HOLDS_MAX).map(|(_, time)| **time);
        show(rest.unwrap_or_default(), OTHER, OTHER);
    }
}

fn show_lags(status: &NodeStatus, series: &Series<'_>) {
    let mut lags = BTreeMap::<NodeId, u64>::new();
    let directory = status.lookup.directory();
    for (end, members) in directory
        .partitions()
        .filter_map(|it| it.raft_group.replication())
    {
        for (node, matched) in members {
            *lags.entry(node).or_default() += end.0.saturating_sub(matched.unwrap_or_default().0);
        }
    }
    show_peers(status, series, |node| {
        Some(lags.get(&node).copied().unwrap_or(0) as f64)
    });
}

/// Shows a value for each other node of the cluster.
fn show_peers(status: &NodeStatus, series: &Series<'_>, read: impl Fn(NodeId) -> Option<f64>) {
    let catalog = status.catalog.view();
    for node in catalog
        .nodes()
        .filter(|node| node.id != status.raft_groups.node())
    {
        if let Some(value) = read(node.id) {
            series.show(value, &[("peer", &node.name)]);
        }
    }
}

fn sessions(status: &Arc<NodeStatus>, metrics: &Metrics) {
    gauge(
        status,
        metrics,
        "kelda.sessions",
        "Number of producer sessions that the replicas of this node remember.",
        |status| {
            let directory = status.lookup.directory();
            let logs = directory.partitions().filter_map(|it| it.log().ok());
            i64::try_from(logs.map(|it| it.raft_group.session_count()).sum::<usize>()).ok()
        },
    );
    gauge(
        status,
        metrics,
        "kelda.session.bytes",
        "Approximate memory that producer sessions use, in bytes.",
        |status| i64::try_from(status.raft_groups.session_bytes()).ok(),
    );
    gauge(
        status,
        metrics,
        "kelda.idempotency.bytes",
        "Approximate memory that idempotency keys use, in bytes.",
        |status| i64::try_from(status.raft_groups.idempotency_bytes()).ok(),
    );
    gauge(
        status,
        metrics,
        "kelda.sessions_forgotten",
        "Number of producer sessions forgotten since the node started.",
        |status| i64::try_from(status.raft_groups.sessions_forgotten()).ok(),
    );
}
