//! Notices that a table has turned lost records into holes. A prune must keep the backup before that, which may have them.

use kelda_client::Code;
use kelda_proto::v1;

use super::{Run, log::Log, reuse::Earlier};
use crate::{
    Error,
    format::{manifest::Partition, segment::Segment},
};

/// When each partition of a topic last accepted a loss. `None`: an unavailable partition has failed the call.
#[derive(Clone)]
pub(super) struct AcceptTimes(Option<Vec<i64>>);

impl AcceptTimes {
    pub(super) async fn read(
        run: &Run<'_>,
        topic: &v1::Topic,
        is_available: bool,
    ) -> Result<Self, Error> {
        // A plain topic may have been a table when it accepted a loss.
        if !is_available {
            return Ok(Self(None));
        }
        let request = v1::DescribeTableRequest {
            topic: topic.name.clone(),
            topic_id: Some(topic.id),
        };
        let described = Box::pin(run.client.topics().describe_table(request)).await;
        // A cluster with such an old node has no tables.
        if described
            .as_ref()
            .is_err_and(|it| it.code() == Code::Unimplemented)
        {
            return Ok(Self(Some(Vec::new())));
        }
        let described = described.map_err(Error::cannot(format!("describe table {}", topic.name)));
        let times = |it: v1::DescribeTableResponse| {
            Vec::from_iter(it.partitions.iter().map(|it| it.loss_accept_time_ms))
        };
        Ok(Self(run.unless_skipped(described)?.map(times)))
    }

    /// The times after the copies. Only a table accepts a loss, and its pass leaves a base.
    pub(super) async fn again(
        &self,
        run: &Run<'_>,
        topic: &v1::Topic,
        copies: &[Partition],
        is_available: bool,
    ) -> Result<Self, Error> {
        let is_table = |it: v1::TopicConfig| it.compact() || it.key_index();
        if topic.config.is_some_and(is_table) || copies.iter().any(|it| it.compacted_offset() > 0) {
            return Self::read(run, topic, is_available).await;
        }
        Ok(self.clone())
    }

    /// The time that the manifest keeps for a partition.
    fn of(&self, partition: usize, last: Option<&Partition>) -> Option<i64> {
        match &self.0 {
            Some(times) => times.get(partition).copied().filter(|it| *it != 0),
            None => last?.loss_accept_time_ms,
        }
    }

    /// Whether a copy from before these times may have holes where the last one has lost records.
    fn may_differ(&self, partition: usize, copy: &Partition, last: &Partition) -> bool {
        let time_ms = self.of(partition, Some(copy));
        // Only a pass accepts a loss, and that replaces segments.
        let is_replaced =
            |it: &Segment| copy.log_start_offset < it.end_offset && !copy.segments.contains(it);
        let has_new_base = || copy.compacted_offset() > 0 && last.segments.iter().any(is_replaced);
        (time_ms.is_some() && time_ms != last.loss_accept_time_ms)
            || (self.0.is_none() && has_new_base())
    }
}

/// Takes the times from before and after the copies. A loss that is accepted between them begins a history both now and in the
/// next backup.
pub(super) fn note(
    run: &Run<'_>,
    earlier: &Earlier,
    topic: &v1::Topic,
    [before, after]: [&AcceptTimes; 2],
    copies: &mut [Partition],
) {
    for (number, copy) in copies.iter_mut().enumerate() {
        let last = earlier.backup(Log {
            client: run.client,
            topic,
            partition: number as i32,
        });
        copy.loss_accept_time_ms = before.of(number, last);
        if last.is_some_and(|last| after.may_differ(number, copy, last)) {
            copy.since.clone_from(&run.id);
        }
    }
}
