//! Lists the partitions that have lost their majority, and orders their recovery.
//!
//! The order is one command of the catalog. `consensus/groups/recovery.rs` carries it out on each node.

use std::{convert::identity, time::Duration};

use futures::{FutureExt as _, StreamExt as _, stream};
use kelda_consensus::ChangeError;
use kelda_machine::{
    catalog::{Catalog, Partition, Rejection, Topic, TopicRange},
    protocol::FOURTH,
    recovery::{Loss, assess},
};
use kelda_proto::{
    TRANSACTIONS_TOPIC,
    internal::v1::catalog_command::{Command, RecoverPartition, ResetPartition},
    v1,
};
use kelda_types::{NodeId, PartitionNumber, RaftGroupId, TopicId};
use tokio::time::timeout;

use super::{
    Overview, Placement,
    survey::{SURVEYED_MAX, Survey},
};
use crate::{
    Error, Proof, Visibility, catalog, directory::check_name, may,
    tier::hand_over::nodes_without_store,
};

/// Partitions whose objects are listed at a time, and the time for all of a page.
const LISTINGS_AT_ONCE: usize = 16;
const LISTINGS_TIMEOUT: Duration = Duration::from_secs(3);

impl Placement {
    /// The most partitions that [`Placement::lost_partitions`] may list now.
    pub fn lost_partitions_max(&self) -> usize {
        self.catalog.view().partition_count().min(SURVEYED_MAX)
    }

    /// A page of the partitions that cannot elect a leader.
    pub async fn lost_partitions(
        &self,
        proof: &Proof<may::DescribeCluster>,
        request: &v1::ListLostPartitionsRequest,
    ) -> Result<v1::ListLostPartitionsResponse, Error> {
        if let Some(topic) = &request.topic {
            proof.and::<may::Describe>(topic).await?;
        }
        let visible = proof.visibility();
        let after = match request.page_token.as_str() {
            "" => Ok(0),
            token => token.parse(),
        };
        let after: u64 =
            after.map_err(|_| Error::invalid("page_token", "must be that of the page before"))?;
        let survey = self
            .survey(&|catalog, overview| {
                let meant = partitions(
                    catalog,
                    &visible,
                    request.topic.as_deref(),
                    request.partition,
                )?;
                let suspects = meant
                    .iter()
                    .filter(|it| it.group.0 > after && !is_sound(it, overview));
                let mut suspects: Vec<RaftGroupId> = suspects.map(|it| it.group).collect();
                suspects.sort_unstable();
                suspects.truncate(SURVEYED_MAX);
                Ok(suspects)
            })
            .await?;
        let last = survey.replicas.keys().nth(SURVEYED_MAX - 1);
        let next_page_token = last.map(|id| id.0.to_string()).unwrap_or_default();
        let losses = survey.replicas.keys().filter_map(|id| survey.loss_of(*id));
        let mut partitions = Vec::from_iter(losses);
        let mut adding = Vec::new();
        for lost in &mut partitions {
            adding.push(self.add_uploaded(&survey.catalog, lost).boxed());
        }
        let adding = stream::iter(adding).for_each_concurrent(LISTINGS_AT_ONCE, identity);
        // Without an answer of the store, the page names too large a loss.
        let _ = timeout(LISTINGS_TIMEOUT, adding.boxed()).await;
        Ok(v1::ListLostPartitionsResponse {
            partitions,
            next_page_token,
        })
    }

    /// Counts the records as kept that only the store has.
    async fn add_uploaded(&self, catalog: &Catalog, lost: &mut v1::LostPartition) {
        // An older node, or one without the store, would recover the partition without them.
        let lacks_store = |it| nodes_without_store(catalog).contains(&NodeId(it));
        let adopts = catalog.protocol() >= FOURTH && !lost.survivor_id.is_some_and(lacks_store);
        let Some(topic) = catalog.topic(&lost.topic).filter(|_| adopts) else {
            return;
        };
        let place = (topic, PartitionNumber(lost.partition));
        let kept_end = lost.kept_end_offset.map(i64::cast_unsigned);
        if let Some(end) = self.tier.recoverable_end(place, kept_end).await {
            (lost.kept_end_offset, lost.kept_append_time_ms) = (Some(end.cast_signed()), None);
        }
    }

    /// Forces a partition to go on, if its loss is still the one that the caller has accepted.
    pub async fn recover_partition(
        &self,
        proof: &Proof<may::ManageCluster>,
        request: &v1::RecoverPartitionRequest,
    ) -> Result<(), Error> {
        let topic = &request.topic;
        proof.and::<may::Describe>(topic).await?;
        let survey = self
            .survey(&|catalog, _| Ok(vec![partition_of(catalog, request)?.group]))
            .await?;
        let placed = partition_of(&survey.catalog, request)?;
        if placed.recovery.count > request.recovery_count {
            return Ok(());
        }
        let outdated = || Error::RecoveryOutdated {
            topic: topic.clone(),
            partition: PartitionNumber(request.partition),
        };
        let accepted = (request.survivor_id, request.recovery_count);
        let loss = survey
            .loss_of(placed.group)
            .filter(|it| (it.survivor_id, it.recovery_count) == accepted);
        let loss = loss.ok_or_else(outdated)?;
        let node = loss
            .survivor_id
            .map(NodeId)
            .or_else(|| survey.node_for(placed.group));
        if node.is_none() && topic == TRANSACTIONS_TOPIC {
            return self.reset_home(placed.group, request.partition).await;
        }
        let node = node.ok_or(Error::NotEnoughNodes {
            replication_factor: 1,
            nodes: 0,
        })?;
        let empty = loss.survivor_id.is_none();
        let recover = RecoverPartition {
            group: placed.group.0,
            count_before: loss.recovery_count,
            node: node.0,
            empty,
        };
        let changed = match catalog::commit(&self.catalog, Command::RecoverPartition(recover)).await
        {
            Err(ChangeError::Rejected(Rejection::UnknownTopic | Rejection::UnknownNode)) => {
                return Err(outdated());
            }
            changed => changed?,
        };
        tracing::warn!(topic, partition = request.partition, %node, node_name = %self.name(node), empty, kept_end_offset = loss.kept_end_offset, "a partition was forced to go on without its majority: acknowledged writes may be lost");
        catalog::wait_for_version(&self.catalog, changed.version).await
    }

    /// Every live node has a damaged replica, so the home starts over in a new Raft group. It has no offsets to keep.
    async fn reset_home(&self, group: RaftGroupId, partition: i32) -> Result<(), Error> {
        let reset = Command::ResetPartition(ResetPartition { group: group.0 });
        let changed = catalog::commit(&self.catalog, reset).await?;
        tracing::warn!(
            topic = TRANSACTIONS_TOPIC,
            partition,
            "damaged partition was reset: its schedules are deleted, and its unfinished transactions may be torn"
        );
        catalog::wait_for_version(&self.catalog, changed.version).await
    }
}

impl Survey {
    fn loss_of(&self, id: RaftGroupId) -> Option<v1::LostPartition> {
        let (name, number) = self.catalog.partition_of_group(id)?;
        let topic = self.catalog.topic(name)?;
        let (placed, replicas) = (topic.partition(number)?, self.replicas.get(&id)?);
        let loss = assess(placed, &self.live, replicas).or_else(|| {
            // Other partitions without a readable copy are left for a salvage. A home cannot wait: it holds locks in sound topics.
            let is_ruined = placed.replicas.iter().all(|it| replicas.contains_key(it))
                && replicas.values().all(|it| it.damaged && it.last.is_none());
            (name == TRANSACTIONS_TOPIC && is_ruined).then(|| Loss {
                lost: replicas.keys().copied().collect(),
                survivor: None,
            })
        })?;
        let kept = loss
            .survivor
            .and_then(|node| replicas.get(&node))
            .filter(|_| topic.has_records());
        Some(v1::LostPartition {
            topic: name.to_owned(),
            topic_id: topic.id.0,
            partition: number.0,
            lost_node_ids: loss.lost.iter().map(|node| node.0).collect(),
            survivor_id: loss.survivor.map(|node| node.0),
            kept_end_offset: kept.map(|it| it.end_offset),
            kept_append_time_ms: kept.map(|it| it.append_time_ms).filter(|time| *time > 0),
            recovery_count: placed.recovery.count,
        })
    }

    /// A node for a partition that starts empty. The balancer evens them out later.
    fn node_for(&self, id: RaftGroupId) -> Option<NodeId> {
        let replicas = self.replicas.get(&id)?;
        let sound = self
            .live
            .iter()
            .filter(|node| replicas.get(node).is_none_or(|it| !it.damaged));
        let mut sound: Vec<NodeId> = sound.copied().collect();
        // Only an upgraded node with the store finds the objects of a tiered partition.
        let lacking = nodes_without_store(&self.catalog);
        let is_tiered = self
            .catalog
            .partition_of_group(id)
            .and_then(|it| self.catalog.topic(it.0))
            .is_some_and(Topic::was_tiered);
        let adopts = |node: &NodeId| {
            !lacking.contains(node)
                && self
                    .catalog
                    .node(*node)
                    .is_some_and(|it| it.protocol >= FOURTH)
        };
        if is_tiered && sound.iter().any(adopts) {
            sound.retain(adopts);
        }
        sound.get(id.among(sound.len().max(1))).copied()
    }
}

/// Whether the reports alone show that a partition works, so that nobody need be asked.
fn is_sound(placed: &Partition, overview: &Overview) -> bool {
    let runs = |node| overview.hears(node) && !overview.closed.contains_key(&(placed.group, node));
    overview
        .last_report(placed)
        .is_some_and(|known| known.members().all(runs))
}

fn partitions<'a>(
    catalog: &'a Catalog,
    visible: &Visibility,
    topic: Option<&str>,
    number: Option<i32>,
) -> Result<Vec<&'a Partition>, Error> {
    match (topic, number) {
        (None, None) => Ok(catalog
            .topics_from(TopicRange::default())
            .filter(|it| visible.has_topic(&it.name))
            .flat_map(|it| &it.partitions)
            .collect()),
        (None, Some(_)) => Err(Error::invalid("partition", "needs a topic")),
        (Some(name), None) => Ok(topic_of(catalog, name)?.partitions.iter().collect()),
        (Some(name), Some(number)) => Ok(vec![numbered(topic_of(catalog, name)?, number)?]),
    }
}

fn partition_of<'a>(
    catalog: &'a Catalog,
    request: &v1::RecoverPartitionRequest,
) -> Result<&'a Partition, Error> {
    let topic = topic_of(catalog, &request.topic)?;
    if request.topic_id == 0 {
        return Err(Error::invalid("topic_id", "must be given"));
    }
    if topic.id.0 != request.topic_id {
        return Err(Error::TopicReplaced {
            topic: topic.name.clone(),
            expected_topic_id: TopicId(request.topic_id),
            topic_id: topic.id,
        });
    }
    numbered(topic, request.partition)
}

fn topic_of<'a>(catalog: &'a Catalog, name: &str) -> Result<&'a Topic, Error> {
    // The topic of claims has a name that no other may have.
    match catalog.topic(name) {
        Some(topic) => Ok(topic),
        None => check_name(name).and(Err(Error::unknown_topic(name))),
    }
}

fn numbered(topic: &Topic, number: i32) -> Result<&Partition, Error> {
    let partition = PartitionNumber(number);
    topic
        .partition(partition)
        .ok_or_else(|| Error::UnknownPartition {
            topic: topic.name.clone(),
            partition,
            partition_count: u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX),
        })
}
