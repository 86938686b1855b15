//! `kelda group delete`.

use clap::Args;
use kelda_client::Client;
use kelda_proto::DEAD_LETTER_SUFFIX;
use serde_json::json;

use super::topic_exists;
use crate::{
    commands::confirm::confirmed,
    failure::Failure,
    output::{OutputOption, write_stderr},
};

/// Delete a consumer group with its offsets, but not its dead letters; asks for confirmation in a terminal
///
/// JSON: name.
#[derive(Debug, Args)]
pub(crate) struct Delete {
    /// Name of the consumer group
    group: String,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    output: OutputOption,
}

impl Delete {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let name = &self.group;
        if !self.yes && !confirmed(&format!("Delete consumer group {name} and its offsets?"))? {
            return Err(Failure::failed(format!(
                "consumer group {name} was not deleted"
            )));
        }
        client.groups().delete(name).await?;
        let topic = format!("{name}{DEAD_LETTER_SUFFIX}");
        // The deletion has succeeded, even if this call fails.
        if topic_exists(client, &topic).await == Ok(true) {
            write_stderr(&format!(
                "note: the dead-letter topic {topic} remains; to delete it: kelda topic delete {topic}"
            ));
        }
        let text = format!("deleted consumer group {name}");
        self.output.output.print(&json!({ "name": name }), |_| text)
    }
}
