//! Offsets by position or time.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use kelda_proto::v1;
use kelda_types::{Offset, PartitionNumber, TopicId};

use super::{Reader, remote::LEADERS_AT_ONCE};
use crate::{Bounds, Error, Proof, Start, may};

impl Reader {
    /// Finds an offset in some partitions of a topic, in all if none is named. Answers with the topic's id.
    pub async fn list_offsets(
        &self,
        proof: &Proof<may::Describe>,
        topic_id: Option<TopicId>,
        partitions: &[PartitionNumber],
        start: Start,
    ) -> Result<(TopicId, Vec<v1::PartitionOffset>), Error> {
        // No record leaves these readers.
        let own = Proof::own(proof.name());
        let readers = self.readers(&own, topic_id, partitions, partitions.is_empty());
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
}

pub(crate) fn partition_offset(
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
