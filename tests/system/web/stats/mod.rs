//! The calls that the console's views rest on: figures, lists of records, bounded reads and exact actions.

mod cluster;
mod figures;
mod groups;
mod history;
mod ranges;

use kelda_proto::v1::{self, stats_service_client::StatsServiceClient};
use support::wait::eventually;
use tonic::transport::Channel;

fn service(channel: &Channel) -> StatsServiceClient<Channel> {
    StatsServiceClient::new(channel.clone())
}

fn owned(names: &[&str]) -> Vec<String> {
    names.iter().map(|it| (*it).to_owned()).collect()
}

/// Waits for figures of the cluster that meet a condition.
async fn cluster_when(
    channel: &Channel,
    holds: impl Fn(&v1::GetClusterStatsResponse) -> bool,
) -> v1::GetClusterStatsResponse {
    eventually("the cluster has these figures", async || {
        let stats = service(channel)
            .get_cluster_stats(v1::GetClusterStatsRequest::default())
            .await;
        Some(stats.expect("figures").into_inner()).filter(&holds)
    })
    .await
}

async fn topic_stats(channel: &Channel, names: &[&str]) -> v1::GetTopicStatsResponse {
    let request = v1::GetTopicStatsRequest {
        topics: owned(names),
        with_history: false,
    };
    service(channel)
        .get_topic_stats(request)
        .await
        .expect("figures")
        .into_inner()
}

async fn group_stats(channel: &Channel, names: &[&str]) -> v1::GetGroupStatsResponse {
    let request = v1::GetGroupStatsRequest {
        groups: owned(names),
        with_history: false,
    };
    service(channel)
        .get_group_stats(request)
        .await
        .expect("figures")
        .into_inner()
}
