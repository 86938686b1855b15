//! `kelda.v1.StatsService`.

use std::{collections::BTreeSet, sync::Arc};

use kelda_broker::{Error, Stats};
use kelda_types::access::Resource;
use tonic::Status;

use super::{answers::List, methods::*, proofs::visibility, status::status};

/// Names in a request.
const TOPICS_MAX: usize = 100;
const GROUPS_MAX: usize = 1000;
/// List elements that a topic with its consumer groups counts for, and all nodes together.
const TOPIC_ELEMENTS: usize = 10;
const CLUSTER_ELEMENTS: usize = 100;
/// Consumer groups in a request for their histories, and the list elements that a history adds.
const HISTORIES_MAX: usize = 100;
const HISTORY_ELEMENTS: usize = 20;

/// Figures for dashboards.
pub(super) struct StatsApi(pub(super) Arc<Stats>);

impl StatsService for StatsApi {
    async fn get_cluster_stats(
        &self,
        (proof, request): Call<GetClusterStats>,
    ) -> Reply<GetClusterStats> {
        let asked = *request.get_ref();
        let list = List::of(&request, elements(CLUSTER_ELEMENTS, asked.with_history)).await;
        list.made(Ok(self.0.cluster(&proof, asked).await))
    }

    async fn get_topic_stats(&self, ((), request): Call<GetTopicStats>) -> Reply<GetTopicStats> {
        let names = distinct("topics", &request.get_ref().topics, TOPICS_MAX)?;
        let asked = Vec::from_iter(names.iter().map(|it| Resource::Topic(it)));
        let visible = visibility(&request, &asked).await?;
        let with_history = request.get_ref().with_history;
        let each = elements(TOPIC_ELEMENTS, with_history);
        let list = List::of(&request, names.len() * each).await;
        list.made(Ok(self.0.topics(&visible, names, with_history).await))
    }

    async fn get_group_stats(&self, ((), request): Call<GetGroupStats>) -> Reply<GetGroupStats> {
        let with_history = request.get_ref().with_history;
        let max = if with_history {
            HISTORIES_MAX
        } else {
            GROUPS_MAX
        };
        let names = distinct("groups", &request.get_ref().groups, max)?;
        let asked = Vec::from_iter(names.iter().map(|it| Resource::ConsumerGroup(it)));
        let visible = visibility(&request, &asked).await?;
        let list = List::of(&request, names.len() * elements(1, with_history)).await;
        list.made(Ok(self.0.groups(&visible, names, with_history).await))
    }
}

fn elements(without_history: usize, with_history: bool) -> usize {
    without_history + usize::from(with_history) * HISTORY_ELEMENTS
}

fn distinct(field: &str, names: &[String], max: usize) -> Result<BTreeSet<String>, Status> {
    if names.len() > max {
        let rule = format!("must be at most {max} names: ask about the others in another call");
        return Err(status(&Error::invalid(field, rule)));
    }
    Ok(names.iter().cloned().collect())
}
