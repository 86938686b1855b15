//! Measures the lag of consumer groups, and resolves their start positions.

use std::{collections::BTreeMap, future::ready, ops::Range, sync::Arc, time::Duration};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use kelda_machine::consumer_group::PartitionId;
use kelda_proto::{
    internal::v1::{ReadRequest, ReadResponse, read_request::Question},
    v1::{GroupPosition, StartPosition},
};
use kelda_storage::Search;
use kelda_types::Offset;
use tokio::time::sleep;

use super::{Reader, local::LocalReader, rows::bytes_before};
use crate::{Error, partition::Partition, read::remote::LEADERS_AT_ONCE};

/// The answers of logs to [`Reader::ask_logs`].
pub(crate) type Logs = BTreeMap<PartitionId, ReadResponse>;

/// Who says where a log ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    Leader,
    /// The replica here while it is quiet, since a question to the leader would wake the partition. It may be a moment behind.
    QuietReplica,
}

impl Reader {
    /// Asks the leaders where the logs end, and how long the records at these positions have waited. Those whose leader does
    /// not answer in time are left without `lag_ms`.
    pub(crate) async fn measure_lag(
        &self,
        positions: Vec<(PartitionId, &mut GroupPosition)>,
        wait_max: Duration,
    ) {
        let asked = positions
            .iter()
            .map(|(id, it)| (*id, GroupPosition::clone(it)))
            .collect();
        let logs = self.ask_logs(Source::Leader, asked, wait_max).await;
        for (id, position) in positions {
            self.fit_lag(position, logs.get(&id), None);
        }
    }

    /// The bounds of the logs, and the append times and holes from these positions on, as far as they come in time.
    pub(crate) async fn ask_logs(
        &self,
        source: Source,
        positions: Vec<(PartitionId, GroupPosition)>,
        wait_max: Duration,
    ) -> Logs {
        self.ask_at(source, positions, Question::AppendTimeOffset, wait_max)
            .await
    }

    /// The answers to a question about each of these positions, as far as they come in time.
    pub(crate) async fn ask_at(
        &self,
        source: Source,
        positions: Vec<(PartitionId, GroupPosition)>,
        question: fn(i64) -> Question,
        wait_max: Duration,
    ) -> Logs {
        let asking = stream::iter(positions).map(|(id, position)| async move {
            let question = question(position.offset);
            Some((
                id,
                self.ask_source(source, &position.topic, id, question)
                    .await
                    .ok()?,
            ))
        });
        asking
            .buffer_unordered(LEADERS_AT_ONCE)
            .filter_map(ready)
            .take_until(sleep(wait_max))
            .collect()
            .await
    }

    /// Completes a position with the answer of its log. A queue names its first unread offset, and must have counted its
    /// lost records before.
    pub(crate) fn fit_lag(
        &self,
        position: &mut GroupPosition,
        log: Option<&ReadResponse>,
        unread: Option<i64>,
    ) {
        // A queue knows better since when a scheduled record is due.
        let known_ms = position.lag_ms.take().filter(|_| position.lag_records > 0);
        let Some(log) = log else { return };
        // Its records before the start of the log are leased, or back from the dead letters.
        let start = if unread.is_some() {
            0
        } else {
            log.log_start_offset
        };
        fit(position, start..log.end_offset);
        // The consumer group may have passed some of the holes since the question.
        let passed = (unread.unwrap_or(position.offset) - log.offset).max(0);
        let holes = (log.hole_count.cast_signed() - passed).max(0);
        position.lag_records = (position.lag_records - holes).max(0);
        let now_ms = self.path.raft_groups.peers().clocks().now_ms();
        position.lag_ms = known_ms.or(Some(
            log.append_time_ms
                .map_or(0, |it| now_ms.saturating_sub(it).max(0)),
        ));
    }

    async fn ask_source(
        &self,
        source: Source,
        topic: &str,
        id: PartitionId,
        question: Question,
    ) -> Result<ReadResponse, Error> {
        if source == Source::QuietReplica
            && let Some(partition) = self.quiet_replica(topic, id)
        {
            let request = ReadRequest {
                question: Some(question),
                ..ReadRequest::default()
            };
            return self.read_from(&partition, &request).await;
        }
        self.ask_log(topic, id, question).await
    }

    fn quiet_replica(&self, topic: &str, id: PartitionId) -> Option<Arc<Partition>> {
        let directory = self.path.lookup.directory();
        let handle = directory.topic_of(topic, Some(id.topic)).ok()?;
        let partition = handle.partition(id.number).ok()?;
        let view = partition.log().ok()?.raft_group.view();
        (partition.raft_group.is_quiet()
            && view.log_start == view.trimmed_before
            && handle.is_replica(id.number, self.path.raft_groups.node()))
        .then(|| Arc::clone(partition))
    }

    /// The offset that a start means in each of these partitions of named topics.
    pub(crate) async fn resolve_each(
        &self,
        partitions: Vec<(PartitionId, String)>,
        start: StartPosition,
    ) -> Result<Vec<(PartitionId, i64)>, Error> {
        let asking = stream::iter(partitions).map(|(id, topic)| async move {
            Ok((
                id,
                self.ask_log(&topic, id, Question::Start(start))
                    .await?
                    .offset,
            ))
        });
        asking.buffered(LEADERS_AT_ONCE).try_collect().await
    }
}

impl LocalReader {
    /// The bytes from an offset on, to within a batch. As for retention, the copy of an open pass does not count.
    pub(super) async fn bytes_from(&self, from: Offset) -> Result<u64, Error> {
        let view = self.view();
        if let Some((_, before)) = self.estimate_cold(from.max(view.log_start)) {
            return Ok(view.end_bytes.saturating_sub(before));
        }
        let base = self.log.raft_group.compaction().base.unwrap_or_default();
        let carry = self.log.carry_at(from.max(view.log_start));
        let carried = carry.map_or(0, |it| base.bytes.saturating_sub(it.bytes_before));
        let at = from.max(view.keep_from.offset);
        if at < view.end
            && let Some(row) = self.find(Search::Contains(at)).await?
        {
            let before = bytes_before(&self.log, &row, at).await;
            return Ok(carried + view.end_bytes.saturating_sub(before));
        }
        Ok(carried)
    }
}

/// New records add to the lag, deleted ones take from it.
fn fit(position: &mut GroupPosition, log: Range<i64>) {
    let end_offset = position.end_offset.max(log.end);
    let lag = position.lag_records + (end_offset - position.end_offset);
    position.offset = position.offset.max(log.start);
    position.lag_records = lag.min(end_offset - position.offset);
    position.end_offset = end_offset;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lag_grows_with_the_log_and_shrinks_with_its_start() {
        let position = |(offset, end_offset, lag_records)| GroupPosition {
            offset,
            end_offset,
            lag_records,
            ..Default::default()
        };
        for (known, log, fitted) in [
            // The mode LOG knows only its offset.
            ((4, 4, 0), 0..10, (4, 10, 6)),
            ((0, 0, 0), 7..10, (7, 10, 3)),
            // A queue has settled records after its offset.
            ((4, 10, 2), 0..13, (4, 13, 5)),
            ((4, 10, 2), 10..10, (10, 10, 0)),
            // The answer is older than the position.
            ((9, 10, 1), 0..8, (9, 10, 1)),
        ] {
            let mut known = position(known);
            fit(&mut known, log);
            assert_eq!(known, position(fitted));
        }
    }
}
