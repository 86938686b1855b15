//! Tells all coordinators of records that logs delete: any of them may have a consumer group that reads these logs.

use std::{collections::BTreeMap, time::Duration};

use futures::{FutureExt as _, future::join_all};
use kelda_machine::{compaction::Needs, consumer_group::PartitionId};
use kelda_proto::{
    internal::v1::{Deletion, DeletionStep, Deletions, Hold},
    v1::GroupLoss,
};
use kelda_types::{PartitionNumber, TopicId};
use tokio::time::timeout;

use super::{ConsumerGroups, PARTITIONS, wire::Header};
use crate::{Error, Proof, may, proof::HIDDEN_NAME};

/// Most consumer groups in a preview.
pub(super) const LOSSES_MAX: usize = 1000;
/// Deletions in one call, which keeps its messages below 1 MiB.
const DELETIONS_AT_ONCE: usize = 2000;
/// How long a coordinator may take: it may have to load queues.
const ANSWER_MS_MAX: u32 = 10_000;
/// How long a trim waits for each step of the consumer groups.
const COUNT_TIMEOUT: Duration = Duration::from_secs(3);

/// A queue may work off a long backlog in so many rounds, if each frees so many records.
const ROUNDS_MAX: i64 = 1000;
const ROUND_RECORDS_MIN: i64 = 100;

/// How far the consumer groups let logs delete.
#[derive(Clone, Default)]
pub(crate) struct Plan {
    lowest: Lowest,
    losses: Vec<GroupLoss>,
    /// The partitions of `__groups` that have not answered. Later steps do not ask them.
    failed: BTreeMap<i32, Error>,
}

/// The hold of each partition that lets its log delete least, with the lowest [`Hold::working_offset`] and
/// [`Hold::unread_offset`] of all.
#[derive(Clone, Default)]
pub(super) struct Lowest(pub(super) BTreeMap<PartitionId, Hold>);

impl Plan {
    /// `None` if the deletion concerns no consumer group.
    pub(crate) fn hold(&self, deletion: &Deletion) -> Option<&Hold> {
        self.lowest.0.get(&deletion.into())
    }

    /// The part of a deletion that consumer groups must give up first.
    pub(crate) fn eviction(&self, deletion: &Deletion) -> Option<Deletion> {
        // No hold keeps the records beyond `retention_bytes` for long.
        let unheld = self
            .hold(deletion)?
            .offset
            .max(deletion.oversize_end_offset);
        let end_offset = unheld.min(deletion.end_offset);
        (!deletion.keep_until_settled && end_offset > deletion.start_offset).then(|| Deletion {
            end_offset,
            ..deletion.clone()
        })
    }

    /// The error of a coordinator that may answer later.
    pub(crate) fn unreached(&self) -> Option<&Error> {
        self.failed.values().find(|error| !error.is_corrupt())
    }

    /// The error of a coordinator whose table is damaged.
    pub(crate) fn damaged(&self) -> Option<&Error> {
        self.failed.values().find(|error| error.is_corrupt())
    }
}

impl Lowest {
    pub(super) fn add(&mut self, hold: Hold) {
        let id = PartitionId::new(hold.topic_id, hold.partition);
        let Some(lowest) = self.0.get_mut(&id) else {
            self.0.insert(id, hold);
            return;
        };
        let working = [lowest.working_offset, hold.working_offset];
        let unread = [lowest.unread_offset, hold.unread_offset];
        if hold.offset < lowest.offset {
            *lowest = hold;
        }
        lowest.working_offset = working.into_iter().flatten().min();
        lowest.unread_offset = unread.into_iter().flatten().min();
    }
}

/// Whether the queue of a hold works off its backlog so quickly that the log waits for it.
pub(crate) fn gets_on(deletion: &Deletion, hold: &Hold) -> bool {
    let start = deletion.start_offset;
    let expected = ROUND_RECORDS_MIN.max((deletion.oversize_end_offset - start) / ROUNDS_MAX);
    hold.is_unfinished && hold.offset.min(deletion.end_offset) - start >= expected
}

impl ConsumerGroups {
    /// Asks which records must stay.
    pub(crate) async fn plan(&self, deletions: &[Deletion]) -> Plan {
        self.ask_all(DeletionStep::Plan, deletions, Plan::default())
            .await
    }

    /// Asks which of these records compaction must leave. Fails unless every coordinator answers.
    pub(crate) async fn needs(&self, records: &Deletion) -> Result<Needs, Error> {
        let asking = self.ask_all(
            DeletionStep::Compact,
            std::slice::from_ref(records),
            Plan::default(),
        );
        let plan = asking.boxed().await;
        if let Some(error) = plan.failed.values().next() {
            return Err(error.clone());
        }
        Ok(plan.hold(records).map_or(Needs::NONE, |hold| Needs {
            unsettled_offset: hold.offset,
            unread_offset: hold.unread_offset.unwrap_or(i64::MAX),
        }))
    }

    /// Lets the queues give up the other records. Fails if a coordinator that took part in the plan does not answer.
    pub(crate) async fn evict(&self, plan: &Plan, deletions: &[Deletion]) -> Result<Plan, Error> {
        let evictions: Vec<_> = deletions
            .iter()
            .filter_map(|it| plan.eviction(it))
            .collect();
        let evicted = self
            .ask_all(DeletionStep::Evict, &evictions, plan.clone())
            .await;
        match evicted
            .failed
            .iter()
            .find(|(partition, _)| !plan.failed.contains_key(partition))
        {
            Some((_, error)) => Err(error.clone()),
            None => Ok(evicted),
        }
    }

    /// Lets the consumer groups leave the holes that a trim is about to delete. Afterwards, those would look like lost records.
    pub async fn prepare_trim(
        &self,
        proof: &Proof<may::Manage>,
        topic_id: Option<TopicId>,
        trims: &[(PartitionNumber, Option<i64>)],
    ) {
        let topic = self.catalog.view().shared_topic(proof.name()).cloned();
        let Some(topic) =
            topic.filter(|it| it.may_have_holes() && topic_id.is_none_or(|id| id == it.id))
        else {
            return;
        };
        let passing = async {
            // The trim itself reports what is wrong with it.
            if let Ok(deletions) = self.topics.check_trims(&topic, trims).await {
                self.pass_holes(&deletions).await;
            }
        };
        let _ = timeout(COUNT_TIMEOUT, passing.boxed()).await;
    }

    /// As [`ConsumerGroups::prepare_trim`], for retention.
    pub(crate) async fn pass_holes(&self, deletions: &[Deletion]) {
        let passing = self.ask_all(DeletionStep::PassHoles, deletions, Plan::default());
        let _ = timeout(COUNT_TIMEOUT, passing.boxed()).await;
    }

    /// Lets the consumer groups count what they have lost. One that does not hear of it counts when it is next looked at.
    pub async fn count_losses(&self, deleted: &[Deletion]) {
        let _ = timeout(
            COUNT_TIMEOUT,
            self.ask_all(DeletionStep::Done, deleted, Plan::default())
                .boxed(),
        )
        .await;
    }

    /// What the consumer groups would lose by [`TopicAdmin::delete_records`](crate::TopicAdmin::delete_records).
    pub async fn preview_trim(
        &self,
        proof: &Proof<may::Manage>,
        topic_id: Option<TopicId>,
        trims: &[(PartitionNumber, Option<i64>)],
    ) -> Result<Vec<GroupLoss>, Error> {
        self.readiness.check()?;
        self.check_upgraded()?;
        let topic = self.lookup.find_topic(proof.name(), topic_id).await?;
        let deletions = self.topics.check_trims(&topic.topic, trims).boxed().await?;
        let plan = self
            .ask_all(DeletionStep::Preview, &deletions, Plan::default())
            .boxed()
            .await;
        if let Some(error) = plan.unreached() {
            return Err(error.clone());
        }
        let (mut losses, visible) = (plan.losses, proof.visibility());
        // Left out, they would make the trim look harmless.
        for loss in losses.iter_mut().filter(|it| !visible.has_group(&it.group)) {
            HIDDEN_NAME.clone_into(&mut loss.group);
        }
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

    /// Adds the answers to a plan. Nobody is asked while the cluster has no consumer groups, or nodes that lack this call.
    async fn ask_all(&self, step: DeletionStep, deletions: &[Deletion], mut plan: Plan) -> Plan {
        if deletions.is_empty() || self.check_upgraded().is_err() {
            return plan;
        }
        let partitions = 0..PARTITIONS.cast_signed();
        match self.topic.exists(false).await {
            Ok(true) => {}
            Ok(false) => return plan,
            Err(error) => plan
                .failed
                .extend(partitions.clone().map(|it| (it, error.clone()))),
        }
        for some in deletions.chunks(DELETIONS_AT_ONCE) {
            let call = &Deletions {
                step: step.into(),
                deletions: some.to_vec(),
            };
            let catalog_version = self.catalog.view().version();
            let asked: Vec<_> = partitions
                .clone()
                .filter(|it| !plan.failed.contains_key(it))
                .collect();
            let asking = asked.into_iter().map(|partition| async move {
                let header = Header {
                    partition,
                    catalog_version,
                    wait_ms_max: ANSWER_MS_MAX,
                    ..Header::default()
                };
                let limit = 2 * header.wait_max();
                let answer = timeout(limit, self.call(header, call)).await;
                (partition, answer.unwrap_or(Err(Error::DeadlineExceeded)))
            });
            for (partition, answer) in join_all(asking).await {
                match answer {
                    Ok(answer) => {
                        answer.holds.into_iter().for_each(|it| plan.lowest.add(it));
                        plan.losses.extend(answer.losses);
                    }
                    Err(error) => {
                        plan.failed.insert(partition, error);
                    }
                }
            }
        }
        plan
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_hold_tells_where_the_slowest_working_queue_is() {
        let mut holds = [(0, None), (700, Some(700)), (500, Some(500))];
        for _ in 0..holds.len() {
            holds.rotate_left(1);
            let mut lowest = Lowest::default();
            for (offset, working_offset) in holds {
                lowest.add(Hold {
                    offset,
                    working_offset,
                    ..Hold::default()
                });
            }
            let found = lowest.0.values().map(|it| (it.offset, it.working_offset));
            assert_eq!(Vec::from_iter(found), [(0, Some(500))]);
        }
    }
}
