//! `kelda group describe`.

use clap::Args;
use kelda_client::Client;

use super::{topic_exists, view};
use crate::{commands::node_names::NodeNames, failure::Failure, output::OutputOption};

/// Show a consumer group's settings, members, and lag in each partition
///
/// JSON: group (as in `kelda group list`), epoch, members [{member_id, is_static, state, client_address, client_version,
/// rack, node_id, partition_count, leased_records, topics}], partitions [{position {topic, partition, offset, end_offset,
/// lag_records, lag_ms}, member_id, epoch, revoking, leased_records, delayed_records, scheduled_records, blocked_records,
/// lost_records, log_start_offset, topic_id, stall}], counts {rebalances, acked, redeliveries, dead_letters, expired, skipped (lost),
/// dropped, redeliveries_nacked, redeliveries_lease_expired, redeliveries_member_lost, redeliveries_released,
/// redeliveries_redriven, damaged, filtered}, throttles [{reason, message, damage {topic, partition, from_offset, to_offset, damaged},
/// stall}], coordinator_partition, coordinator_id, has_hidden_topics, stalls [{reason, message, topic}]. The state of a member is
/// active, disconnected or stalled. The reason of a stall is filter, damaged, dead_letters, breaker, unavailable, limit, member,
/// crashes or permission; stall has one of these, or null. A throttle also has tier_outage_topic while tiered storage fails.
#[derive(Debug, Args)]
pub(crate) struct Describe {
    /// Name of the consumer group
    group: String,
    #[command(flatten)]
    output: OutputOption,
}

impl Describe {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let described = client.groups().describe(&self.group).await?;
        let topics = described.group.as_ref().and_then(|it| it.topics.as_ref());
        let mut missing = Vec::new();
        for name in topics.iter().flat_map(|it| &it.names) {
            let mut positions = described.partitions.iter().flat_map(|it| &it.position);
            // A topic without positions may also be new, or beyond the limit of partitions.
            if !positions.any(|it| it.topic == *name)
                && topic_exists(client, name).await == Ok(false)
            {
                missing.push(name.as_str());
            }
        }
        let names = NodeNames::for_output(client, self.output.output).await;
        self.output
            .output
            .print(&described, |it| view::description(it, &missing, &names))
    }
}
