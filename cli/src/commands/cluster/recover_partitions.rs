//! `kelda cluster recover-partitions`.

use std::{
    collections::BTreeSet,
    io::{self, IsTerminal as _},
    time::Duration,
};

use clap::Args;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use kelda_client::{Client, Error};
use kelda_proto::{
    GROUPS_TOPIC, TRANSACTIONS_TOPIC,
    v1::{ListLostPartitionsRequest, LostPartition, watch_cluster_response::Event},
};
use tokio::time::{Instant, timeout};

use super::torn_transactions::damage_since;
use crate::{
    client::ClientOptions,
    commands::{confirm::confirmed, dlq::view::time, node_names::NodeNames},
    failure::{Exit, Failure},
    output::{OutputOption, Table, counted, write_stderr},
};

/// Partitions that are recovered at a time.
const AT_ONCE: usize = 16;

/// Force partitions that have lost most of their replicas to go on with what is left; says what may be lost, and asks
///
/// Use it only for nodes that are lost for good, and make sure that they do not run. If they come back, they delete their
/// replicas of these partitions. The catalog must have a leader; otherwise see `kelda cluster recover`. After an interruption,
/// run it again. It also takes any partition that has had no leader for a minute, and replaces a damaged partition of
/// __transactions~state, whose nodes keep running. A tiered partition also keeps its uploaded records, with or without a survivor.
/// If committed transactions have lost records, offsets or acks, the command names the newest of them, and exits with 6.
/// So it does for open transactions of Kafka, which may have lost some.
///
/// JSON: an array of objects with topic, topic_id, partition, lost_node_ids, survivor_id (null if no replica is left),
/// kept_end_offset, kept_append_time_ms, recovery_count.
#[derive(Debug, Args)]
pub(crate) struct RecoverPartitions {
    /// Only partitions of this topic, which may be __groups
    #[arg(long, value_name = "NAME")]
    topic: Option<String>,
    /// Only this partition of the topic
    #[arg(long, short, value_name = "N", requires = "topic")]
    partition: Option<i32>,
    /// Only say what may be lost
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation; a script must give it
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    output: OutputOption,
}

impl RecoverPartitions {
    pub(super) async fn run(self, client: &Client, options: &ClientOptions) -> Result<(), Failure> {
        let cluster = client.cluster();
        let request = ListLostPartitionsRequest {
            topic: self.topic,
            partition: self.partition,
            page_token: String::new(),
        };
        let mut lost = cluster.lost_partitions(request).await?;
        lost.sort_by_key(|it| (it.topic.clone(), it.partition));
        let names = NodeNames::for_output(client, self.output.output).await;
        self.output
            .output
            .print(&lost, |lost| table(lost, &names))?;
        if !lost.is_empty() {
            write_stderr(
                "a transaction that loses its part in these partitions is torn: its other appends and acks stay",
            );
        }
        if self.dry_run || lost.is_empty() {
            return Ok(());
        }
        let count = counted(lost.len(), "partition");
        if !self.yes {
            ask(&count)?;
        }
        let began = Instant::now();
        if let Err(failure) = recover(client, &lost, options.timeout).await {
            // The next run takes only the other partitions, and would not name these.
            let _ = damage_since(client, began, &lost).await.report();
            return Err(failure);
        }
        write_stderr(&format!(
            "recovered {count}; remove any dead nodes with kelda cluster remove NODE --force"
        ));
        if lost.iter().any(|it| it.kept_end_offset.is_some()) {
            write_stderr(
                "readers and consumer groups stop at the lost offsets: pass them with kelda consume --skip-damaged, and kelda group alter GROUP --skip-damaged; a table serves its keys again after kelda topic compact TOPIC --accept-loss",
            );
        }
        damage_since(client, began, &lost).await.report()
    }
}

async fn recover(client: &Client, lost: &[LostPartition], limit: Duration) -> Result<(), Failure> {
    let cluster = client.cluster();
    let calls = stream::iter(lost).map(|it| cluster.recover_partition(it));
    let called = calls.buffer_unordered(AT_ONCE).try_collect::<()>().await;
    called.map_err(|error| {
        Failure::from(error).context("not all partitions are recovered; run the command again")
    })?;
    match timeout(limit, get_leaders(client, lost)).await {
        Ok(Ok(true)) => Ok(()),
        _ => Err(Failure::failed(
            "the recovery is ordered, but not all partitions have a leader yet: see kelda cluster health --wait, and for a tiered one the log of its node",
        )),
    }
}

fn ask(count: &str) -> Result<(), Failure> {
    if !io::stdin().is_terminal() {
        return Err(Failure::new(
            Exit::Usage,
            "nothing was changed: add --yes to accept the loss",
        ));
    }
    match confirmed(&format!(
        "The silent nodes must not be running. Accept the loss, and recover {count}?"
    ))? {
        true => Ok(()),
        false => Err(Failure::failed("nothing was changed")),
    }
}

/// Whether all of them get a leader before the broker ends the stream.
async fn get_leaders(client: &Client, lost: &[LostPartition]) -> Result<bool, Error> {
    let mut waiting: BTreeSet<_> = lost.iter().map(|it| (it.topic_id, it.partition)).collect();
    let mut stream = client.cluster().watch().await?;
    while !waiting.is_empty()
        && let Some(message) = stream.message().await?
    {
        if let Some(Event::State(update) | Event::Change(update)) = message.event {
            for led in update.partitions.iter().filter(|it| it.leader_id.is_some()) {
                waiting.remove(&(led.topic_id, led.partition));
            }
        }
    }
    Ok(waiting.is_empty())
}

fn table(lost: &[LostPartition], names: &NodeNames) -> String {
    if lost.is_empty() {
        return "no partition has lost its majority".to_owned();
    }
    let mut table = Table::new([
        "TOPIC",
        "PARTITION",
        "LOST REPLICAS",
        "SURVIVOR",
        "MAY BE LOST",
    ]);
    for it in lost {
        table.row([
            it.topic.clone(),
            it.partition.to_string(),
            names.list(&it.lost_node_ids),
            names.name_or_none(it.survivor_id),
            at_stake(it),
        ]);
    }
    table.render()
}

fn at_stake(lost: &LostPartition) -> String {
    match (lost.topic.as_str(), lost.survivor_id) {
        (TRANSACTIONS_TOPIC, None) => "ALL its schedules and unfinished transactions".to_owned(),
        (TRANSACTIONS_TOPIC, Some(_)) => {
            "its newest transactions and changes of schedules".to_owned()
        }
        (GROUPS_TOPIC, None) => "ALL its consumer groups".to_owned(),
        (GROUPS_TOPIC, Some(_)) => "the newest changes of its consumer groups".to_owned(),
        (_, None) if lost.kept_end_offset.is_none() => "ALL records".to_owned(),
        _ => {
            let since = lost
                .kept_append_time_ms
                .map(|it| format!(", appended after {}", time(it)));
            format!(
                "records from offset {}{}",
                lost.kept_end_offset(),
                since.unwrap_or_default()
            )
        }
    }
}
