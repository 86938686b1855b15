//! `kelda group list`.

use std::collections::HashMap;

use clap::Args;
use kelda_client::{Client, Error};
use kelda_proto::v1::{ConsumerGroup, GetGroupStatsRequest, GroupStall, GroupStats};
use serde::Serialize;
use tokio::time::timeout;
use tonic::Code;

use super::view;
use crate::{
    client::token::explain_empty_list,
    failure::Failure,
    output::{OutputOption, write_stderr},
};

/// The most names that `GetGroupStats` takes.
const NAMES_PER_CALL: usize = 1000;

/// List consumer groups with their lag, sorted by name
///
/// The state is active, no-members, paused or stalled. If any is stalled, a last column says why.
///
/// JSON: an array of objects with name, mode (log, queue or queue_by_key), topics {names, prefix}, config {lease_ms,
/// attempts_max, retry_delay_ms, retry_delay_ms_max, window_records, breaker_percent}, member_count, paused, added_prefixes,
/// skip_damaged, filter, declared, and for Kafka's clients kafka {protocol_type, protocol, state, generation, topics}.
/// A queue that has them adds priorities {topics [{topic, rank, weight}]} and key_interval_ms.
/// Only this command adds lag_records, which is null if it is unknown or hidden, and stalls [{reason, message, topic}].
#[derive(Debug, Args)]
pub(crate) struct List {
    /// List only consumer groups whose name starts with this
    #[arg(long, default_value = "", hide_default_value = true)]
    prefix: String,
    #[command(flatten)]
    output: OutputOption,
}

/// A consumer group in the list.
#[derive(Serialize)]
pub(super) struct Row {
    #[serde(flatten)]
    pub(super) group: ConsumerGroup,
    pub(super) lag_records: Option<i64>,
    pub(super) stalls: Vec<GroupStall>,
}

impl List {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let listed = client.groups().list_with_damage(&self.prefix).await?;
        for partition in &listed.damaged_partitions {
            write_stderr(&format!(
                "warning: partition {partition} of __groups is damaged, and its consumer groups are not listed: see `kelda group reset-partition --help`"
            ));
        }
        if listed.groups.is_empty() {
            explain_empty_list(client).await;
        }
        // The list is of use without them, above all while the cluster is in trouble.
        let mut stats = stats(client, &listed.groups).await.unwrap_or_else(|error| {
            if error.code() != Code::Unimplemented {
                write_stderr(&format!("warning: lag and stalls are unknown: {error}"));
            }
            HashMap::new()
        });
        let rows = Vec::from_iter(listed.groups.into_iter().map(|group| {
            let stats = stats.remove(&group.name).unwrap_or_default();
            Row {
                group,
                lag_records: stats.lag_records,
                stalls: stats.stalls,
            }
        }));
        self.output.output.print(&rows, |all| view::table(all))
    }
}

/// The figures of consumer groups by name. The broker leaves out what it does not know, or the caller may not see.
pub(crate) async fn stats(
    client: &Client,
    groups: &[ConsumerGroup],
) -> Result<HashMap<String, GroupStats>, Error> {
    let (mut all, after) = (HashMap::new(), client.options().request_timeout);
    let mut service = client.stats_service();
    for some in groups.chunks(NAMES_PER_CALL) {
        let request = GetGroupStatsRequest {
            groups: some.iter().map(|it| it.name.clone()).collect(),
            with_history: false,
        };
        let answer = timeout(after, Box::pin(service.get_group_stats(request))).await;
        let stats = answer.map_err(|_| Error::Timeout { after })??.into_inner();
        all.extend(stats.groups.into_iter().map(|it| (it.group.clone(), it)));
    }
    Ok(all)
}
