//! `kelda dlq purge`.

use clap::Args;
use kelda_client::Groups;
use serde_json::json;

use crate::{
    commands::confirm::confirmed,
    failure::Failure,
    output::{OutputOption, counted},
};

/// Delete dead letters; asks for confirmation in a terminal
///
/// JSON: purged_count.
#[derive(Debug, Args)]
pub(crate) struct Purge {
    /// Name of the consumer group
    group: String,
    /// Delete only those below this offset of the dead-letter topic
    #[arg(long, value_name = "OFFSET")]
    before: Option<i64>,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    output: OutputOption,
}

impl Purge {
    pub(super) async fn run(self, groups: &Groups) -> Result<(), Failure> {
        let below = self.before.map(|offset| format!(" below offset {offset}"));
        let (group, below) = (&self.group, below.unwrap_or_default());
        if !self.yes && !confirmed(&format!("Delete all dead letters of {group}{below}?"))? {
            return Err(Failure::failed("no dead letters were deleted"));
        }
        let count = groups.purge_dead_letters(group, self.before).await?;
        let text = format!("purged {}", counted(count, "dead letter"));
        self.output
            .output
            .print(&json!({ "purged_count": count }), |_| text)
    }
}
