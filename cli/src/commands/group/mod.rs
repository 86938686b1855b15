//! `kelda group`: creates, shows, changes and deletes consumer groups.

mod alter;
mod cancel;
mod create;
mod delete;
mod describe;
mod list;
mod pacing;
mod pause;
mod queue;
mod record;
mod reset;
mod reset_partition;
mod view;
mod watch;

use clap::Subcommand;
use kelda_client::Client;
use kelda_proto::v1::ErrorReason;

pub(super) use self::{
    alter::selects,
    list::stats,
    pacing::{priorities, shown_priorities},
    queue::{Mode, QueueOptions},
};
use crate::{client::ClientOptions, failure::Failure};

/// Commands about consumer groups.
#[derive(Debug, Subcommand)]
pub(crate) enum Group {
    Create(create::Create),
    List(list::List),
    Describe(describe::Describe),
    Record(record::Record),
    Watch(watch::Watch),
    Reset(reset::Reset),
    Alter(alter::Alter),
    /// Stop the deliveries of a queue; leased records can still be settled
    ///
    /// JSON: the consumer group, as in `kelda group list`.
    Pause(pause::Pause),
    /// Resume a queue that an operator or its breaker has paused
    ///
    /// JSON: the consumer group, as in `kelda group list`.
    Resume(pause::Pause),
    Cancel(cancel::Cancel),
    Delete(delete::Delete),
    ResetPartition(reset_partition::ResetPartition),
}

impl Group {
    /// Runs the command.
    pub(crate) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        let client = match self {
            Self::Watch(_) => options.connect_to_follow().await?,
            _ => options.connect().await?,
        };
        let groups = client.groups();
        match self {
            Self::Create(command) => command.run(&client).await,
            Self::List(command) => command.run(&client).await,
            Self::Describe(command) => command.run(&client).await,
            Self::Record(command) => command.run(&client).await,
            Self::Watch(command) => command.run(&groups).await,
            Self::Reset(command) => command.run(&client).await,
            Self::Alter(command) => command.run(&client).await,
            Self::Pause(command) => command.run(&groups, true).await,
            Self::Resume(command) => command.run(&groups, false).await,
            Self::Cancel(command) => command.run(&groups).await,
            Self::Delete(command) => command.run(&client).await,
            Self::ResetPartition(command) => command.run(&groups).await,
        }
    }
}

async fn topic_exists(client: &Client, name: &str) -> Result<bool, Failure> {
    match client.topics().get(name).await {
        Ok(_) => Ok(true),
        Err(error) if error.reason() == Some(ErrorReason::UnknownTopic) => Ok(false),
        Err(error) => Err(error.into()),
    }
}
