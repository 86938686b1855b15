//! Tells all coordinators of records that logs delete: any of them may have a consumer group that reads these logs.

use std::{collections::BTreeMap, time::Duration};

use futures::{FutureExt as _, future::join_all};
use kelda_proto::{
    internal::v1::{Deletion, DeletionStep, Deletions, Hold, Holds},
    v1::GroupLoss,
};
use tokio::time::timeout;

use super::{ConsumerGroups, topic::PARTITIONS, wire::Header};
use crate::{
    broker::Error,
    machine::consumer_group::PartitionId,
    types::{PartitionNumber, TopicId},
};

/// Most consumer groups in a preview.
pub(super) const LOSSES_MAX: usize = 1000;
/// Deletions in one call, which keeps its messages below 1 MiB.
const DELETIONS_AT_ONCE: usize = 2000;
/// How long a coordinator may take: it may have to load queues.
const ANSWER_MS_MAX: u32 = 10_000;
/// How long a trim waits until its losses are counted.
const COUNT_TIMEOUT: Duration = Duration::from_secs(3);

/// The hold of each partition that lets its log delete least.
#[derive(Default)]
pub(super) struct Lowest(pub(super) BTreeMap<PartitionId, Hold>);

impl Lowest {
    pub(super) fn add(&mut self, hold: Hold) {
        let id = PartitionId::new(hold.topic_id, hold.partition);
        if self
            .0
            .get(&id)
            .is_none_or(|lowest| hold.offset < lowest.offset)
        {
            self.0.insert(id, hold);
        }
    }
}

impl ConsumerGroups {
    /// Lets the queues give records up, and says for each deletion how far it may go. `None`: it concerns no consumer group.
    pub(in crate::broker) async fn release(
        &self,
        deletions: &[Deletion],
    ) -> Result<Vec<Option<Hold>>, Error> {
        let mut lowest = Lowest::default();
        // First, so that no queue gives up a record that the log keeps for another.
        let planned = self.ask_all(DeletionStep::Plan, deletions).await?;
        planned.holds.into_iter().for_each(|hold| lowest.add(hold));
        let evictions = deletions
            .iter()
            .filter(|it| !it.keep_until_settled)
            .filter_map(|it| {
                let end_offset = lowest.0.get(&it.into())?.offset;
                (end_offset > it.start_offset).then(|| Deletion {
                    end_offset,
                    ..it.clone()
                })
            });
        let evictions: Vec<_> = evictions.collect();
        let evicted = self.ask_all(DeletionStep::Evict, &evictions).await?;
        evicted.holds.into_iter().for_each(|hold| lowest.add(hold));
        Ok(deletions
            .iter()
            .map(|it| lowest.0.remove(&it.into()))
            .collect())
    }

    /// Lets the consumer groups count what they have lost. One that does not hear of it counts when it is next looked at.
    pub async fn count_losses(&self, deleted: &[Deletion]) {
        let _ = timeout(
            COUNT_TIMEOUT,
            self.ask_all(DeletionStep::Done, deleted).boxed(),
        )
        .await;
    }

    /// What the consumer groups would lose by [`TopicAdmin::delete_records`](crate::broker::TopicAdmin::delete_records).
    pub async fn preview_trim(
        &self,
        topic: &str,
        topic_id: Option<TopicId>,
        trims: &[(PartitionNumber, Option<i64>)],
    ) -> Result<Vec<GroupLoss>, Error> {
        self.readiness.check()?;
        self.check_upgraded()?;
        let topic = self.lookup.find_topic(topic, topic_id).await?;
        let deletions = self.topics.check_trims(&topic.topic, trims).boxed().await?;
        let mut losses = self
            .ask_all(DeletionStep::Preview, &deletions)
            .boxed()
            .await?
            .losses;
        losses.sort_unstable_by(|a, b| a.group.cmp(&b.group));
        losses.dedup_by(|next, sum| {
            let is_same = next.group == sum.group;
            if is_same {
                sum.records += next.records;
                sum.waiting_records += next.waiting_records;
            }
            is_same
        });
        losses.truncate(LOSSES_MAX);
        Ok(losses)
    }

    /// Nobody answers while the cluster has no consumer groups, or nodes that lack this call.
    async fn ask_all(&self, step: DeletionStep, deletions: &[Deletion]) -> Result<Holds, Error> {
        let mut all = Holds::default();
        if deletions.is_empty()
            || self.check_upgraded().is_err()
            || !self.topic.exists(false).await?
        {
            return Ok(all);
        }
        for some in deletions.chunks(DELETIONS_AT_ONCE) {
            let call = &Deletions {
                step: step.into(),
                deletions: some.to_vec(),
            };
            let catalog_version = self.catalog.view().version();
            let asking = (0..PARTITIONS.cast_signed()).map(|partition| async move {
                let header = Header {
                    partition,
                    catalog_version,
                    wait_ms_max: ANSWER_MS_MAX,
                    ..Header::default()
                };
                let limit = 2 * header.wait_max();
                timeout(limit, self.call(header, call))
                    .await
                    .unwrap_or(Err(Error::DeadlineExceeded))
            });
            for answer in join_all(asking).await {
                let answer = answer?;
                all.holds.extend(answer.holds);
                all.losses.extend(answer.losses);
            }
        }
        Ok(all)
    }
}
