//! `kelda group pause` and `resume`.

use clap::Args;
use kelda_client::Groups;
use kelda_proto::v1::UpdateGroupRequest;

use crate::{failure::Failure, output::OutputOption};

#[derive(Debug, Args)]
pub(crate) struct Pause {
    /// Name of the consumer group
    group: String,
    #[command(flatten)]
    output: OutputOption,
}

impl Pause {
    pub(super) async fn run(self, groups: &Groups, paused: bool) -> Result<(), Failure> {
        let request = UpdateGroupRequest {
            group: self.group,
            paused: Some(paused),
            ..Default::default()
        };
        let group = groups.update(request).await?;
        let verb = if paused { "paused" } else { "resumed" };
        self.output
            .output
            .print(&group, |it| format!("{verb} consumer group {}", it.name))
    }
}
