//! `kelda cluster status`.

use clap::Args;
use kelda_client::Client;
use kelda_proto::v1::GetStatusResponse;

use crate::{
    commands::{node_names::NodeNames, topic::tier},
    failure::Failure,
    output::{OutputOption, pairs},
    parse::size,
};

/// Show the state of one node, and of the cluster as that node sees it
///
/// JSON: cluster_id, cluster_digest, node {as in cluster nodes}, ready, catalog_leader_id, node_count,
/// topic_count, partition_count, leaderless_partition_count, storage {used_bytes, free_bytes, reusable_bytes,
/// floor_bytes, writable}, limits {record_bytes_max, batch_bytes_max, request_bytes_max, batch_records_max,
/// record_headers_max, decompressed_bytes_max, partition_sessions_max, session_bytes_max,
/// zstd_window_bytes_max}, start_time, and with tiered storage tier {state, location, problem, check_time_ms, upload_lag_ms,
/// upload_error, and after a damaged read damage {start_offset, end_offset}}. The HTTP page /cluster/status returns the same.
#[derive(Debug, Args)]
pub(crate) struct Status {
    #[command(flatten)]
    output: OutputOption,
}

impl Status {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let status = client.cluster().status().await?;
        let names = NodeNames::for_output(client, self.output.output).await;
        self.output
            .output
            .print(&status, |it| description(it, &names))
    }
}

fn description(status: &GetStatusResponse, names: &NodeNames) -> String {
    let node = status.node.clone().unwrap_or_default();
    let storage = status.storage.unwrap_or_default();
    let started = status.start_time.map(|time| time.to_string());
    let yes_or = |yes: bool, no: &str| if yes { "yes".to_owned() } else { no.to_owned() };
    let leader = names.name_or_none(status.catalog_leader_id);
    let untold = || "hidden without --gossip-key-file".to_owned();
    let cluster = status.cluster_id.clone().unwrap_or_else(untold);
    let mut facts = vec![
        ("cluster", cluster),
        (
            "cluster digest",
            status.cluster_digest.as_deref().unwrap_or("-").to_owned(),
        ),
        (
            "ready",
            yes_or(status.ready, "no: this node knows of no catalog leader"),
        ),
        ("catalog leader", leader),
        (
            "node",
            format!(
                "{} (id {}, {}, version {})",
                node.name, node.id, node.address, node.version
            ),
        ),
        ("started", started.unwrap_or_default()),
        ("nodes", status.node_count.to_string()),
        ("topics", status.topic_count.to_string()),
        (
            "partitions",
            format!(
                "{} ({} without a leader)",
                status.partition_count, status.leaderless_partition_count
            ),
        ),
        (
            "disk used",
            format!(
                "{} ({} reusable)",
                size::human(storage.used_bytes),
                size::human(storage.reusable_bytes)
            ),
        ),
        (
            "disk free",
            format!(
                "{} (floor {})",
                storage.free_bytes.map_or("-".to_owned(), size::human),
                size::human(storage.floor_bytes)
            ),
        ),
        (
            "takes records",
            yes_or(storage.writable, "no: free disk space is below the floor"),
        ),
    ];
    if let Some(it) = &status.tier {
        let state = tier::problem(it).unwrap_or_else(|| "ok".to_owned());
        let text = format!("{} ({state})", it.location);
        facts.push(("tier", text.trim_start().to_owned()));
    }
    pairs(&facts)
}
