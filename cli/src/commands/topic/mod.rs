//! `kelda topic`: creates, shows, changes and deletes topics.

mod alter;
mod compact;
mod config;
mod create;
mod delete;
mod describe;
mod list;
mod release;
pub(crate) mod silent;
pub(crate) mod table;
pub(crate) mod tier;
mod trim;
mod verify;
pub(crate) mod view;

use clap::Subcommand;

use crate::{client::ClientOptions, failure::Failure};

/// Commands about topics.
#[derive(Debug, Subcommand)]
pub(crate) enum Topic {
    Create(create::Create),
    List(list::List),
    Describe(describe::Describe),
    Alter(alter::Alter),
    Delete(delete::Delete),
    Trim(trim::Trim),
    Compact(compact::Compact),
    Release(release::Release),
    Verify(verify::Verify),
}

impl Topic {
    /// Runs the command.
    pub(crate) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        match self {
            Self::Create(command) => command.run(options).await,
            Self::List(command) => command.run(options).await,
            Self::Describe(command) => command.run(options).await,
            Self::Alter(command) => command.run(options).await,
            Self::Delete(command) => command.run(options).await,
            Self::Release(command) => command.run(options).await,
            Self::Compact(command) => command.run(options).await,
            Self::Verify(command) => command.run(options).await,
            Self::Trim(command) => command.run(options).await,
        }
    }
}
