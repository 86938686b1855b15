//! Figures that both the statistics and the calls about topics need.

use std::time::Duration;

use kelda_machine::catalog::Topic;
use kelda_proto::v1;

use crate::{log::Log, tier::upload::status::upload_lag};

/// The two tiers as this replica has them, if the topic is or was tiered.
pub(crate) fn tiers(topic: &Topic, log: &Log) -> Option<v1::PartitionTier> {
    if !topic.was_tiered() {
        return None;
    }
    let view = log.raft_group.view();
    let lag = topic.config.tiered().then(|| upload_lag(log));
    Some(v1::PartitionTier {
        local_start_offset: view.keep_from.offset.max(view.log_start).into(),
        uploaded_end_offset: view.upload_from().into(),
        local_bytes: log.raft_group.stored_bytes().cast_signed(),
        uploaded_bytes: view.tier.bytes.cast_signed(),
        pending_bytes: lag.as_ref().map_or(0, |it| it.bytes.cast_signed()),
        upload_lag_ms: lag.map_or(0, |it| milliseconds(it.overdue)),
    })
}

pub(super) fn milliseconds(time: Duration) -> i64 {
    i64::try_from(time.as_millis()).unwrap_or(i64::MAX)
}
