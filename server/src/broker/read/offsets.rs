//! Offsets by position or time, and deleting the oldest records.

use std::sync::Arc;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use kelda_proto::v1;

use super::{Reader, remote::LEADERS_AT_ONCE};
use crate::{
    broker::{Bounds, Error, Start, log::Log},
    machine::catalog::Topic,
    types::{Offset, PartitionNumber, TopicId},
};

impl Reader {
    /// Finds an offset in some partitions of a topic, in all if none is named. Answers with the topic's id.
    pub async fn list_offsets(
        &self,
        topic: &str,
        topic_id: Option<TopicId>,
        partitions: &[PartitionNumber],
        start: Start,
    ) -> Result<(TopicId, Vec<v1::PartitionOffset>), Error> {
        let readers = self.readers(topic, topic_id, partitions, partitions.is_empty());
        let readers = readers.await?;
        // A topic has partitions.
        let topic_id = readers.first().map_or(TopicId(0), |it| it.topic().id);
        let readers = readers.into_iter();
        let finding = readers.map(|reader| async move {
            let offset = reader.resolve(start).await?;
            Ok::<_, Error>(partition_offset(
                reader.partition(),
                offset,
                reader.bounds(),
            ))
        });
        let found = stream::iter(finding).buffered(LEADERS_AT_ONCE);
        let mut offsets: Vec<_> = found.try_collect().await?;
        offsets.sort_unstable_by_key(|found| found.partition);
        Ok((topic_id, offsets))
    }

    /// Deletes records below an offset in each of some partitions; without one, all that are there now. The records are
    /// out of sight when this returns; their space is freed in the background. Answers with the topic's id.
    pub async fn delete_records(
        &self,
        topic: &str,
        topic_id: Option<TopicId>,
        trims: &[(PartitionNumber, Option<i64>)],
    ) -> Result<(TopicId, Vec<v1::PartitionOffset>), Error> {
        self.path.readiness.check()?;
        let topic = Arc::clone(
            &self
                .path
                .lookup
                .directory()
                .topic_of(topic, topic_id)?
                .topic,
        );
        self.check_trims(&topic, trims).await?;
        let trimming = trims.iter().copied().map(|(number, before)| {
            let topic = &topic;
            async move {
                let bounds = self.trim_at_leader(topic, number, before).await?;
                Ok::<_, Error>(partition_offset(number, bounds.log_start, bounds))
            }
        });
        // Each waits for its commit.
        let trimmed = stream::iter(trimming).buffered(LEADERS_AT_ONCE);
        Ok((topic.id, trimmed.try_collect().await?))
    }

    /// Checks every trim before the first is carried out.
    async fn check_trims(
        &self,
        topic: &Topic,
        trims: &[(PartitionNumber, Option<i64>)],
    ) -> Result<(), Error> {
        let numbers: Vec<PartitionNumber> = trims.iter().map(|(number, _)| *number).collect();
        let readers = self.readers(&topic.name, Some(topic.id), &numbers, false);
        let readers = readers.await?;
        for (reader, (_, before)) in readers.iter().zip(trims) {
            below(*before, reader.bounds())?;
        }
        Ok(())
    }
}

/// The offset that a trim means.
fn below(before: Option<i64>, bounds: Bounds) -> Result<Offset, Error> {
    let Bounds { log_start, end, .. } = bounds;
    let Some(before) = before else {
        return Ok(end);
    };
    match u64::try_from(before).map(Offset) {
        Ok(before) if before <= end => Ok(before),
        _ => Err(Error::OffsetOutOfRange {
            offset: before,
            log_start,
            end,
        }),
    }
}

fn partition_offset(
    number: PartitionNumber,
    offset: Offset,
    bounds: Bounds,
) -> v1::PartitionOffset {
    v1::PartitionOffset {
        partition: number.0,
        offset: offset.into(),
        log_start_offset: bounds.log_start.into(),
        end_offset: bounds.end.into(),
    }
}

impl Log {
    /// Takes records below an offset that a client named out of sight, and answers what is left.
    pub(in crate::broker) async fn trim_checked(
        self: &Arc<Self>,
        before_offset: Option<i64>,
    ) -> Result<Bounds, Error> {
        self.trim(below(before_offset, self.bounds())?).await?;
        self.purge_soon();
        Ok(self.bounds())
    }
}
