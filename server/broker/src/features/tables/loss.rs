//! Accepts the loss of records at the leader of their partition. A pass then turns them into holes.

use std::sync::Arc;

use bytes::Bytes;
use kelda_machine::compaction::Source;
use kelda_types::Offset;

use super::Tables;
use crate::{Error, log::Log, produce::table_rules::partition_of};

/// Marks the tombstone after a loss at the end of a log, and begins its key.
const MARK: &str = "kelda-accepted-loss";

impl Tables {
    pub(super) async fn accept_loss(&self, log: &Arc<Log>) -> Result<(), Error> {
        // The caller may have heard of the setting first.
        let topic = self
            .compacted(&log.topic, Some(log.topic_id.0), true)
            .await?;
        // Readers of all releases rely on a record after each hole.
        if self.ends_with_loss(log).await? {
            let mut keys = (0_u64..=u64::MAX).map(|it| format!("{MARK}-{it}"));
            let key = keys.find(|it| partition_of(&topic, it.as_bytes()) == log.number);
            let key = Bytes::from(key.expect("some key belongs to each partition"));
            let deleting = self
                .producer
                .delete_here(&topic, log.number, (key, None), MARK);
            deleting.await?.await?;
        }
        tracing::warn!(
            topic = log.topic,
            partition = log.number.0,
            "a pass removes any lost and damaged records, as an operator has ordered"
        );
        self.compactor.request(log, true);
        Ok(())
    }

    async fn ends_with_loss(&self, log: &Arc<Log>) -> Result<bool, Error> {
        let bounds = log.bounds();
        if bounds.log_start == bounds.end {
            return Ok(false);
        }
        let local = self.reader.local_reader(log);
        match local.sources(Offset(bounds.end.0 - 1), 0).await {
            Ok(sources) => Ok(matches!(sources[..], [Source::Lost(_)])),
            Err(error) => error.damaged().map(|_| true).ok_or(error),
        }
    }
}
