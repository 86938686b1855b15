//! `kelda group list`.

use clap::Args;
use kelda_client::Groups;

use super::view;
use crate::{
    failure::Failure,
    output::{OutputOption, write_stderr},
};

/// List consumer groups, sorted by name
///
/// JSON: an array of objects with name, mode (log, queue or queue_by_key), topics {names, prefix}, config {lease_ms,
/// attempts_max, retry_delay_ms, retry_delay_ms_max, window_records, breaker_percent}, member_count, paused, added_prefixes,
/// skip_damaged, filter.
#[derive(Debug, Args)]
pub(crate) struct List {
    /// List only consumer groups whose name starts with this
    #[arg(long, default_value = "", hide_default_value = true)]
    prefix: String,
    #[command(flatten)]
    output: OutputOption,
}

impl List {
    pub(super) async fn run(self, groups: &Groups) -> Result<(), Failure> {
        let listed = groups.list_with_damage(&self.prefix).await?;
        for partition in &listed.damaged_partitions {
            write_stderr(&format!(
                "warning: partition {partition} of __groups is damaged, and its consumer groups are not listed: see `kelda group reset-partition --help`"
            ));
        }
        self.output
            .output
            .print(&listed.groups, |all| view::table(all))
    }
}
