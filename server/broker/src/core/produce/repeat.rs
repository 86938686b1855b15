//! Answers the repeat of a stored append when there is no disk space to send it through the log.

use kelda_proto::internal::v1::SessionStamp;

use super::{PendingBatch, Target, validate::PartitionBatch};
use crate::{contract::offset, directory::TopicHandle, log::pending::Placed};

/// `None` unless the produce is such a repeat.
pub(super) fn answer(
    topic: &TopicHandle,
    targets: &[(Target, PartitionBatch)],
    session: Option<&SessionStamp>,
) -> Option<Vec<PendingBatch>> {
    // A produce with a session names its partition.
    let [(target, repeat)] = targets else {
        return None;
    };
    let first = target.here()?.raft_group.first_append(session?)?;
    let placed = Placed {
        base_offset: offset(first.base_offset),
        append_time_ms: first.append_time_ms,
        duplicate: true,
    };
    Some(vec![PendingBatch::answered(topic, repeat, Ok(placed))])
}
