//! `kelda cluster plan`.

use clap::Args;
use kelda_client::Client;

use super::moves::text;
use crate::{commands::node_names::NodeNames, failure::Failure, output::OutputOption};

/// Show which replicas and leaders would be moved to balance the cluster, and why
///
/// JSON: moves [{topic, partition, old_replica_ids, new_replica_ids, old_leader_id, new_leader_id, reason, topic_id}],
/// moving_partition_count.
#[derive(Debug, Args)]
pub(crate) struct Plan {
    #[command(flatten)]
    output: OutputOption,
}

impl Plan {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let plan = client.cluster().assignment_plan().await?;
        let names = NodeNames::for_output(client, self.output.output).await;
        let nothing = "nothing to move: the cluster is balanced";
        self.output.output.print(&plan, |plan| {
            text(&plan.moves, plan.moving_partition_count, nothing, &names)
        })
    }
}
