//! Answers the repeat of a stored append when there is no disk space to send it through the log.

use std::sync::Arc;

use kelda_proto::internal::v1::SessionStamp;
use tokio::sync::oneshot;

use super::{PendingBatch, Target, pending::Placed, validate::PartitionBatch};
use crate::broker::{directory::TopicHandle, read::remote::offset};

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
    let (sender, response) = oneshot::channel();
    sender.send(Ok(placed)).ok()?;
    Some(vec![PendingBatch {
        topic: Arc::clone(&topic.topic),
        number: repeat.partition,
        record_count: repeat.batch.summary.record_count,
        bytes: repeat.batch.records.len(),
        record_indexes: repeat.record_indexes.clone(),
        response,
    }])
}
