//! `kelda quota`: limits on the rates of clients.

mod delete;
mod list;
mod set;
mod view;

use clap::{Args, Subcommand};
use kelda_server::{
    config::quota,
    types::quota::{Key, Kind, Subject},
};

use crate::{client::ClientOptions, failure::Failure};

/// Commands about quotas.
#[derive(Debug, Subcommand)]
pub(crate) enum Quotas {
    Set(set::Set),
    List(list::List),
    Delete(delete::Delete),
}

/// Names a quota.
#[derive(Debug, Args)]
struct KeyArguments {
    /// The clients that share the quota: node, address, address/IP, topic, topic/NAME, principal or principal/NAME
    ///
    /// node: all clients of each node. The others without a name: each one separately, unless it has its own quota of this kind.
    #[arg(value_parser = quota::subject)]
    subject: Subject,
    /// The unit to count: requests, records-in, bytes-in, records-out or bytes-out
    #[arg(value_parser = quota::kind)]
    kind: Kind,
}

impl Quotas {
    /// Runs the command.
    pub(crate) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        match self {
            Self::Set(command) => command.run(options).await,
            Self::List(command) => command.run(options).await,
            Self::Delete(command) => command.run(options).await,
        }
    }
}

impl From<KeyArguments> for Key {
    fn from(KeyArguments { subject, kind }: KeyArguments) -> Self {
        Self { subject, kind }
    }
}
