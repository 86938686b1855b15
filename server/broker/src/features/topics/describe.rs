//! What is told of the partitions of a topic, wherever their replicas are.

use std::{collections::HashMap, pin::pin, time::Duration};

use futures::{FutureExt as _, StreamExt as _};
use kelda_proto::{
    internal::v1::{ReadResponse, read_request::Question},
    v1,
};
use kelda_types::PartitionNumber;
use tokio::{
    task::coop::consume_budget,
    time::{Instant, timeout_at},
};

use super::TopicAdmin;
use crate::{
    cluster::{measure, placement::Overview},
    directory::TopicHandle,
    partition::Partition,
    route::Place,
};

/// How long the leaders of partitions without a replica here may take to tell of them.
const LEADER_TIMEOUT: Duration = Duration::from_secs(1);

impl TopicAdmin {
    /// The partitions of a topic. Of those without a replica here their leaders are asked.
    pub(crate) async fn partitions(&self, handle: &TopicHandle) -> Vec<v1::PartitionInfo> {
        let overview = self
            .placement
            .overviews()
            .overview_soon()
            .await
            .unwrap_or_default();
        let remote = self.query_leaders(handle).await;
        let mut partitions = Vec::with_capacity(handle.slots().len());
        for (number, slot) in (0..).map(PartitionNumber).zip(handle.slots()) {
            // There may be thousands.
            consume_budget().await;
            partitions.push(match slot {
                Ok(partition) => here(partition, handle, &overview),
                Err(_) => elsewhere(number, handle, &overview, remote.get(&number)),
            });
        }
        if handle.topic.was_tiered() {
            self.add_tiers(&handle.topic, &mut partitions).boxed().await;
        }
        partitions
    }

    /// Whether so many replicas of a partition have reported damage that the others are no majority.
    pub(crate) async fn is_beyond_repair(&self, topic: &str, number: PartitionNumber) -> bool {
        let handle = self.lookup.directory().topic(topic).ok().cloned();
        // A node that is cut off must not wait for the catalog's leader.
        let Some(handle) = handle.filter(|it| !self.router.is_out_of_reach(it, number)) else {
            return false;
        };
        let overview = self.placement.overviews().overview_soon().await;
        let all = replicas(number, &handle, &overview.unwrap_or_default());
        let others = all
            .iter()
            .filter(|it| it.state() != v1::ReplicaState::Damaged);
        others.count() * 2 <= all.len()
    }

    /// What the leaders of partitions without a replica here say in time.
    async fn query_leaders(&self, handle: &TopicHandle) -> HashMap<PartitionNumber, RemoteState> {
        let slots = (0..).map(PartitionNumber).zip(handle.slots());
        let elsewhere = slots.filter(|(_, slot)| slot.is_err());
        let question = Question::Start(v1::StartPosition::default());
        let numbers = elsewhere.map(|(number, _)| number).collect();
        let mut responses = pin!(self.reader.read_each(handle, numbers, &question));
        let deadline = Instant::now() + LEADER_TIMEOUT;
        let mut remote = HashMap::new();
        while let Ok(Some((number, response))) = timeout_at(deadline, responses.next()).await {
            let Ok(response) = response else { continue };
            // Whoever was asked last has answered, so it leads.
            let leader = match self.router.place_elsewhere(handle, number) {
                Place::There(leader) => Some(leader.0),
                Place::Here(_) | Place::Nowhere => None,
            };
            remote.insert(number, RemoteState { leader, response });
        }
        remote
    }
}

/// What the leader of a partition has said just now. Its report to the catalog's leader may still be on its way.
struct RemoteState {
    leader: Option<u64>,
    response: ReadResponse,
}

fn here(partition: &Partition, handle: &TopicHandle, overview: &Overview) -> v1::PartitionInfo {
    let number = partition.number;
    let log = partition.log().ok();
    let bounds = log.map(|log| log.bounds());
    let leader = partition.raft_group.leader_in_touch();
    v1::PartitionInfo {
        partition: number.0,
        leader_id: leader.map(|id| id.0),
        replicas: replicas(number, handle, overview),
        log_start_offset: bounds.map(|it| it.log_start.into()),
        end_offset: bounds.map(|it| it.end.into()),
        size_bytes: log.map(|log| log.retained_bytes().cast_signed()),
        tier: log.and_then(|log| measure::tiers(&handle.topic, log)),
    }
}

fn elsewhere(
    number: PartitionNumber,
    handle: &TopicHandle,
    overview: &Overview,
    remote: Option<&RemoteState>,
) -> v1::PartitionInfo {
    let placed = handle.topic.partition(number);
    let report = placed.and_then(|placed| overview.report_of(placed.group));
    let reported = report.map(|(leader, _)| leader.0);
    let log = remote.filter(|_| handle.topic.has_records());
    v1::PartitionInfo {
        partition: number.0,
        leader_id: remote.map_or(reported, |remote| remote.leader),
        replicas: replicas(number, handle, overview),
        log_start_offset: log.map(|remote| remote.response.log_start_offset),
        end_offset: log.map(|remote| remote.response.end_offset),
        // A report has only the local bytes.
        size_bytes: report
            .filter(|_| !handle.topic.was_tiered())
            .map(|(_, bytes)| bytes.cast_signed()),
        tier: None,
    }
}

fn replicas(
    number: PartitionNumber,
    handle: &TopicHandle,
    overview: &Overview,
) -> Vec<v1::Replica> {
    let placed = handle.topic.partition(number);
    placed.map_or_else(Vec::new, |placed| overview.replicas_of(placed))
}
