//! Reads a partition of the cluster. Every call demands the id of the topic, so a new topic of its name is never mixed in.

use std::ops::Range;

use kelda_client::Client;
use kelda_proto::{
    batch::sparse,
    v1::{self, RecordFormat, StartPosition, StoredBatch},
};

use crate::{
    Error, Gap, GapCause,
    format::{
        names,
        segment::{self, Segment},
    },
    meter::within_quota,
};

#[derive(Clone, Copy)]
pub(crate) struct Log<'a> {
    pub(crate) client: &'a Client,
    pub(crate) topic: &'a v1::Topic,
    pub(crate) partition: i32,
}

impl Log<'_> {
    /// Packed batches from the one that has `offset`, or the damaged range there.
    pub(crate) async fn fetch(
        self,
        offset: i64,
        bytes_max: usize,
    ) -> Result<v1::FetchResponse, Error> {
        let (name, partition) = (&self.topic.name, self.partition);
        let request = v1::FetchRequest {
            topic: name.clone(),
            topic_id: Some(self.topic.id),
            partition,
            start: Some(StartPosition::at(offset)),
            bytes_max: i32::try_from(bytes_max).unwrap_or(i32::MAX),
            format: RecordFormat::Batches.into(),
            skip_damaged: true,
            sparse_batches: true,
            ..Default::default()
        };
        let backups = self.client.backups();
        let fetched = within_quota(|| backups.fetch(request.clone())).await;
        let fetched = fetched.map_err(Error::cannot(format!(
            "read partition {partition} of topic {name}"
        )))?;
        if fetched.next_offset <= offset {
            return Err(self.broken(offset));
        }
        Ok(fetched)
    }

    /// Whether a segment is a part of this log, and not of one that a recovery has cut off or a pass has rewritten.
    pub(super) async fn has(self, segment: &Segment) -> Result<bool, Error> {
        let fetched = self.fetch(segment.end_offset - 1, 1).await?;
        if segment
            .sparse
            .is_some_and(|it| it.tombstone_horizon != fetched.tombstone_horizon)
        {
            return Ok(false);
        }
        // If the cluster cannot read the batch, the segment has the only sound copy.
        let Some(mut last) = fetched.batches.into_iter().next() else {
            return Ok(true);
        };
        if last.base_offset < segment.start_offset {
            let pieces = self.cut(&last, &(segment.start_offset..segment.end_offset));
            last = pieces?.pop().unwrap_or_default();
        }
        Ok(segment::fingerprint(&last) == segment.last_batch)
    }

    /// Whether the first readable batch within `offsets` is sparse.
    pub(super) async fn is_compacted(self, mut offsets: Range<i64>) -> Result<bool, Error> {
        while !offsets.is_empty() {
            let fetched = self.fetch(offsets.start, 1).await?;
            if let Some(first) = fetched.batches.first() {
                return Ok(sparse::is_sparse(first));
            }
            offsets.start = fetched.next_offset;
        }
        Ok(false)
    }

    /// See [`sparse::cut`].
    pub(super) fn cut(
        self,
        batch: &StoredBatch,
        offsets: &Range<i64>,
    ) -> Result<Vec<StoredBatch>, Error> {
        sparse::cut(batch, offsets).map_err(|_| self.broken(offsets.start))
    }

    pub(super) async fn start_offset(self) -> Result<i64, Error> {
        let found = bounds(self.client, self.topic, vec![self.partition]).await?;
        Ok(found.first().map_or(0, |it| it.log_start_offset))
    }

    /// A follower describes the tiers too, but names only a leader that it hears from.
    pub(super) async fn is_tiered_with_leader(self) -> bool {
        let topic = self.client.topics().get(&self.topic.name).await;
        let mut partitions = topic.iter().flat_map(|it| &it.partitions);
        partitions
            .any(|it| it.partition == self.partition && it.tier.is_some() && it.leader_id.is_some())
    }

    pub(super) fn folder(self) -> String {
        names::partition(self.topic, self.partition)
    }

    pub(super) fn gap(self, offsets: Range<i64>, cause: GapCause) -> Gap {
        Gap {
            topic: self.topic.name.clone(),
            partition: self.partition,
            start_offset: offsets.start,
            end_offset: offsets.end,
            cause,
        }
    }

    pub(super) fn broken(self, offset: i64) -> Error {
        Error::BrokenLog {
            topic: self.topic.name.clone(),
            partition: self.partition,
            offset,
        }
    }
}

/// Where the logs of these partitions start and end; none: of all.
pub(crate) async fn bounds(
    client: &Client,
    topic: &v1::Topic,
    partitions: Vec<i32>,
) -> Result<Vec<v1::PartitionOffset>, Error> {
    let request = v1::ListOffsetsRequest {
        topic: topic.name.clone(),
        topic_id: Some(topic.id),
        partitions,
        position: Some(StartPosition::latest()),
    };
    let listed = client.topics().list_offsets_with(request).await;
    let action = format!("find the offsets of topic {}", topic.name);
    Ok(listed.map_err(Error::cannot(action))?.offsets)
}

pub(super) fn keeps_until_settled(topic: &v1::Topic) -> bool {
    topic.config.is_some_and(|it| it.keep_until_settled())
}
