//! Describes a consumer group, or one of its records. Both ask the logs first, so that no loss goes unseen.

use std::time::Duration;

use futures::FutureExt as _;
use kelda_machine::consumer_group::{ConsumerGroup, PartitionId, Refusal};
use kelda_proto::{
    internal::v1::read_request::Question,
    v1::{
        DescribeGroupResponse, DescribeRecordRequest, DescribeRecordResponse, GroupPosition,
        RecordState, StartPosition,
    },
};

use super::{
    running::Running,
    stalls::{self, Search},
};
use crate::{
    Error,
    contract::offset,
    read::lag::{Logs, Source},
};

/// How long the leaders of partitions may take to say where their logs end.
pub(super) const LAG_TIMEOUT: Duration = Duration::from_secs(3);

impl Running {
    pub(super) async fn describe(
        &self,
        coordinator_partition: i32,
    ) -> Result<DescribeGroupResponse, Error> {
        let logs = self.observe_logs(Source::Leader).await;
        let mut search = Search::new(&self.context);
        let read = self.with_state(|state, _| state.group.filter_and_topics());
        let mut around = search.surroundings(read).boxed().await;
        around.caught_up = self.with_state(|state, _| {
            stalls::caught_up(state.group.partitions().map(|(id, _)| {
                let it = self.position(&state.group, id, &logs);
                (it.topic, it.lag_records == 0 && logs.contains_key(&id))
            }))
        });
        self.call(|group, catalog| {
            let mut described = group.describe()?;
            described.stalls = group.stalls(&self.name, catalog, &around);
            for (partition, (id, _)) in described.partitions.iter_mut().zip(group.partitions()) {
                partition.position = Some(self.position(group, id, &logs));
                if !described.stalls.is_empty() {
                    partition.set_stall(group.stall_of(id, &around));
                }
                partition.log_start_offset = logs.get(&id).map(|it| it.log_start_offset);
            }
            described
                .group
                .get_or_insert_default()
                .name
                .clone_from(&self.name);
            Ok(DescribeGroupResponse {
                coordinator_partition,
                coordinator_id: self.context.raft_groups.node().0,
                ..described
            })
        })
        .await
    }

    pub(super) async fn describe_record(
        &self,
        record: &DescribeRecordRequest,
    ) -> Result<DescribeRecordResponse, Error> {
        let id = self
            .call(|group, _| {
                group.check_mode(true)?;
                group
                    .find_with_id(&record.topic, record.topic_id, record.partition)
                    .ok_or(Refusal::NotRead)
            })
            .await?;
        let log = self
            .reader
            .ask_log(&record.topic, id, Question::Start(StartPosition::default()))
            .boxed()
            .await?;
        if !(0..log.end_offset).contains(&record.offset) {
            return Err(Error::OffsetOutOfRange {
                offset: record.offset,
                log_start: offset(log.log_start_offset),
                end: offset(log.end_offset),
            });
        }
        let compacted_offset = log.compacted_offset;
        let logs = Logs::from([(id, log)]);
        let mut described = self
            .call(|group, _| {
                observe(group, &logs);
                group.describe_record(id, record.offset)
            })
            .await?;
        if described.state() == RecordState::Done {
            described.set_state(
                self.done_or_filtered(id, record, compacted_offset)
                    .boxed()
                    .await,
            );
        }
        // The caller may go on to list or retry it.
        if described.state() == RecordState::DeadLetter {
            self.wait_for_dead_letters().await;
        }
        Ok(described)
    }

    /// Asks all its logs, and counts the records that it has lost.
    pub(super) async fn observe_logs(&self, source: Source) -> Logs {
        let positions = self.with_state(|state, _| {
            state
                .group
                .partitions()
                .map(|(id, _)| (id, state.group.unread_position(id)))
                .collect()
        });
        let logs = self
            .reader
            .ask_logs(source, positions, LAG_TIMEOUT)
            .boxed()
            .await;
        let has_changes = self.with_state(|state, _| {
            observe(&mut state.group, &logs);
            state.group.has_changes()
        });
        // Only then: a scrape must not keep an idle consumer group running.
        if has_changes {
            self.commit().await;
        }
        logs
    }

    /// Position and lag in one of its partitions.
    pub(super) fn position(
        &self,
        group: &ConsumerGroup,
        id: PartitionId,
        logs: &Logs,
    ) -> GroupPosition {
        let mut position = group.position(id);
        let unread = group.is_queue().then(|| group.unread_position(id).offset);
        self.reader.fit_lag(&mut position, logs.get(&id), unread);
        position.offset = group.committed(id).unwrap_or(position.offset);
        position
    }
}

/// Without the ends of the logs, since a queue that is only looked at reads nothing.
fn observe(group: &mut ConsumerGroup, logs: &Logs) {
    for (id, log) in logs.iter().filter(|(_, log)| log.log_start_offset > 0) {
        group.observe(*id, log.log_start_offset..log.log_start_offset);
    }
}
