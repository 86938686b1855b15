//! `kelda group reset-partition`.

use clap::Args;
use kelda_client::Groups;
use kelda_proto::GROUPS_TOPIC;
use serde_json::json;

use crate::{commands::confirm::confirmed, failure::Failure, output::OutputOption};

/// Replace a damaged partition of __groups by an empty one; asks for confirmation in a terminal
///
/// To keep the consumer groups that can still be read, stop the node and use `kelda storage salvage` instead. A reset deletes
/// all consumer groups of the partition with their offsets, but no records and no dead letters. It is refused while the
/// partition works, or its other replicas can repair it.
///
/// JSON: partition.
#[derive(Debug, Args)]
pub(crate) struct ResetPartition {
    /// Number of the partition, as the error of its consumer groups and `kelda group list` name it
    #[arg(value_name = "N")]
    partition: i32,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    output: OutputOption,
}

impl ResetPartition {
    pub(super) async fn run(self, groups: &Groups) -> Result<(), Failure> {
        let name = format!("partition {} of {GROUPS_TOPIC}", self.partition);
        let question = format!(
            "`kelda storage salvage` may save the consumer groups in {name}. Delete them instead?"
        );
        if !self.yes && !confirmed(&question)? {
            return Err(Failure::failed(format!("{name} was not reset")));
        }
        groups.reset_partition(self.partition).await?;
        let json = json!({ "partition": self.partition });
        self.output.output.print(&json, |_| format!("reset {name}"))
    }
}
