//! `kelda cluster rebalance`.

use clap::Args;
use kelda_client::Client;

use super::moves::text;
use crate::{commands::node_names::NodeNames, failure::Failure, output::OutputOption};

/// Start to balance the cluster now; shows the first moves, the others follow in the background
///
/// JSON: as for cluster plan.
#[derive(Debug, Args)]
pub(crate) struct Rebalance {
    #[command(flatten)]
    output: OutputOption,
}

impl Rebalance {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let begun = client.cluster().rebalance().await?;
        let names = NodeNames::for_output(client, self.output.output).await;
        let nothing = "no moves were started";
        self.output.output.print(&begun, |begun| {
            text(&begun.moves, begun.moving_partition_count, nothing, &names)
        })
    }
}
