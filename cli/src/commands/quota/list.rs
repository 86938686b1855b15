//! `kelda quota list`.

use clap::Args;

use super::view::{View, table};
use crate::{client::ClientOptions, failure::Failure, output::OutputOption};

/// List the quotas in force on the node that answers
///
/// JSON: an array of objects with subject, kind, per_second, node_per_second (the share of each node), from_configuration.
#[derive(Debug, Args)]
pub(crate) struct List {
    #[command(flatten)]
    output: OutputOption,
}

impl List {
    pub(super) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        let views = View::all(&options.connect().await?).await?;
        self.output.output.print(&views, |views| table(views))
    }
}
