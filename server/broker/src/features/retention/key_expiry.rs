//! Frees the idempotency keys of partitions that no append reaches any more.

use std::sync::Arc;

use futures::{StreamExt as _, stream};
use kelda_proto::internal::v1::partition_command::{Append, Command};

use crate::log::Log;

/// Released log filters name it.
const LOG_TARGET: &str = "kelda_broker::maintenance::key_expiry";
/// Partitions whose entries share a commit.
const LOGS_AT_ONCE: usize = 64;

/// Proposes appends without batches to these logs, while their keys need any.
pub(crate) async fn run(logs: Vec<Arc<Log>>) {
    stream::iter(logs)
        .for_each_concurrent(LOGS_AT_ONCE, expire)
        .await;
}

async fn expire(log: Arc<Log>) {
    while log.raft_group.is_key_expiry_due() {
        let append = Append {
            append_time_ms: log.raft_group.group().now_ms(),
            ..Append::default()
        };
        if let Err(error) = log.carry_out(Command::Append(append)).await {
            return tracing::debug!(target: LOG_TARGET, topic = log.topic, partition = log.number.0, %error, "idempotency keys stay until the next check");
        }
    }
}
