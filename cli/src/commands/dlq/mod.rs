//! `kelda dlq`: shows, retries, redrives and deletes the dead letters of a consumer group.

mod filter;
mod list;
mod peek;
mod purge;
mod redrive;
mod retry;
pub(super) mod view;

use clap::Subcommand;

use crate::{client::ClientOptions, failure::Failure};

/// Commands about dead letters.
#[derive(Debug, Subcommand)]
pub(crate) enum DeadLetters {
    List(list::List),
    Peek(peek::Peek),
    Retry(retry::Retry),
    Redrive(redrive::Redrive),
    Purge(purge::Purge),
}

impl DeadLetters {
    /// Runs the command.
    pub(crate) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        let client = options.connect().await?;
        let groups = client.groups();
        match self {
            Self::List(command) => command.run(&groups).await,
            Self::Peek(command) => command.run(&client).await,
            Self::Retry(command) => command.run(&groups).await,
            Self::Redrive(command) => command.run(&groups).await,
            Self::Purge(command) => command.run(&client).await,
        }
    }
}
