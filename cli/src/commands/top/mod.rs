//! `kelda top`. `poll` asks the nodes, `sources` keeps their answers, and `snapshot` sums them up. `text` turns a snapshot
//! into rows, `screen` draws these, and `live` owns the terminal.

mod history;
mod live;
mod poll;
mod screen;
mod snapshot;
mod sources;
mod text;

use std::{
    io::{self, IsTerminal as _},
    time::Duration,
};

use clap::Args;

use self::{poll::Poll, snapshot::Snapshot};
use crate::{
    client::ClientOptions,
    failure::Failure,
    output::{Output, OutputOption},
    page,
    parse::duration::duration,
};

/// A node renews its page of metrics once a second.
const INTERVAL_MIN: Duration = Duration::from_secs(1);
const INTERVAL_MAX: Duration = Duration::from_secs(3600);

/// Watch the cluster live: nodes, leaders, rates, lag, disks and throttling; q ends it
///
/// It asks every address of --server, and the other nodes at the addresses that they advertise.
///
/// Columns: * marks the catalog's leader. LEADS: partitions led. IN/s, OUT/s: records from and to the node's clients.
/// LAG: log entries that the node lacks. WAIT: average number of streams that wait for a quota. REF/s: calls that a
/// quota refuses. DISK, FREE: size of the data files, and free space.
///
/// JSON: topic_count, partition_count, leaderless_partition_count, under_replicated_partition_count, per_second
/// {records_in, records_out, bytes_in, bytes_out}, topics [{name, per_second}], nodes [{id, name, state, problem,
/// leads_catalog, leader_count, per_second, lag_entries, throttled_streams, refused_calls_per_second, cpu_cores,
/// memory_bytes, used_bytes, free_bytes}]. Unknown values are null.
#[derive(Debug, Args)]
pub(crate) struct Top {
    /// Time between updates, 1s to 1h
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = interval)]
    interval: Duration,
    /// Measure for one interval, print the result and end; implied by -o json, and if the output is not a terminal
    #[arg(long)]
    once: bool,
    #[command(flatten)]
    output: OutputOption,
}

impl Top {
    pub(crate) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        for server in &options.options().servers {
            page::host_and_port(server)?;
        }
        let output = self.output.output;
        let is_live = !self.once && output == Output::Text && io::stdout().is_terminal();
        let mut poll = Poll::new(options, self.interval, is_live);
        while !poll.sources.is_any_answering() {
            poll.next().await;
            poll.sources.check_reachable()?;
        }
        if is_live {
            return live::run(poll, self.interval).await;
        }
        poll.measure().await;
        poll.sources.check_reachable()?;
        output.print(&Snapshot::of(&poll.sources), text::plain)
    }
}

fn interval(text: &str) -> Result<Duration, String> {
    Some(duration(text)?)
        .filter(|it| (INTERVAL_MIN..=INTERVAL_MAX).contains(it))
        .ok_or_else(|| "must be 1s to 1h".to_owned())
}

#[cfg(test)]
mod tests;
