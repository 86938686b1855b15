//! `kelda kv`: reads and writes a topic by key.

mod printer;
mod read;
mod watch;
mod write;

use clap::{Args, Subcommand};
use kelda_client::{Client, Kv};

use crate::{client::ClientOptions, failure::Failure};

/// Commands about keys.
#[derive(Debug, Subcommand)]
pub(crate) enum Keys {
    Get(read::Get),
    Put(write::Put),
    Delete(write::Delete),
    List(read::List),
    Watch(watch::Watch),
    History(read::History),
}

#[derive(Debug, Args)]
struct Table {
    /// Name of a topic with a key index
    topic: String,
    /// Fail if the topic has another id: it was deleted and created again, so old revisions mean nothing
    #[arg(long, value_name = "ID")]
    topic_id: Option<u64>,
}

impl Keys {
    /// Runs the command.
    pub(crate) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        match self {
            Self::Get(command) => command.run(options).await,
            Self::Put(command) => command.run(options).await,
            Self::Delete(command) => command.run(options).await,
            Self::List(command) => command.run(options).await,
            Self::Watch(command) => command.run(options).await,
            Self::History(command) => command.run(options).await,
        }
    }
}

impl Table {
    fn kv(&self, client: &Client) -> Kv {
        let kv = client.kv(&self.topic);
        match self.topic_id {
            Some(id) => kv.topic_id(id),
            None => kv,
        }
    }
}
