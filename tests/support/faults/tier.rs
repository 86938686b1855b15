//! The faults of a tiered topic's store, and the comparison of its objects with the committed state.

use std::{collections::BTreeMap, future::ready, path::PathBuf};

use kelda_proto::{
    internal::v1::{AppliedState, TierObject},
    v1::{self, topic_service_client::TopicServiceClient},
};
use kelda_server::machine::partition::tier::{ROW_PREFIX, is_page};
use kelda_tier::{names, object, page};
use prost::Message as _;
use rustix::process::Signal;

use super::{
    Stage, replicas,
    stage::{MEANWHILE, TOPIC},
};
use crate::{
    cluster::{Cluster, Options, channel},
    objects::{covered, unchanged},
    seaweed::Seaweed,
    wait::eventually,
};

const FOLDER: &str = "tier";
const ARGUMENTS: [&str; 5] = [
    "--tier=s3://backups/tier",
    "--tier-segment-bytes=64KiB",
    "--tier-page-segments=4",
    "--tier-delete-delay=1s",
    "--retention-interval=200ms",
];

pub(super) fn configure(options: &mut Options, store: &Seaweed) {
    options.arguments.extend(ARGUMENTS.map(str::to_owned));
    for (name, value) in store.environment("http", "writer") {
        if name == "AWS_ENDPOINT_URL" {
            // This one has priority, and the user's shell may have it.
            options
                .environment
                .push((format!("{name}_S3"), value.clone()));
        }
        options.environment.push((name.to_owned(), value));
    }
}

/// Returns when every partition has cold records.
pub(super) async fn turn_on(cluster: &Cluster) {
    let request = v1::UpdateTopicRequest {
        name: TOPIC.to_owned(),
        config: Some(v1::TopicConfig {
            tiered: Some(true),
            local_retention_ms: Some(1000),
            ..Default::default()
        }),
        ..Default::default()
    };
    let topics = TopicServiceClient::new(channel(cluster[0].address()));
    let update = || async { topics.clone().update_topic(request.clone()).await.ok() };
    eventually("the topic is tiered", update).await;
    all_partitions(cluster, "records become cold", |it| {
        it.tier.is_some_and(|it| it.local_start_offset > 0)
    })
    .await;
}

async fn all_partitions(
    cluster: &Cluster,
    what: &str,
    holds: impl Fn(&v1::PartitionInfo) -> bool,
) -> Vec<v1::PartitionInfo> {
    let topics = TopicServiceClient::new(channel(cluster[0].address()));
    eventually(what, || async {
        let request = v1::GetTopicRequest {
            name: TOPIC.to_owned(),
            topic_id: None,
        };
        let found = topics.clone().get_topic(request).await.ok()?;
        let partitions = found.into_inner().topic?.partitions;
        partitions.iter().all(&holds).then_some(partitions)
    })
    .await
}

fn store(stage: &mut Stage) -> &mut Seaweed {
    stage.store.as_mut().expect("the stage was started for it")
}

pub(super) async fn stop_store(stage: &mut Stage) {
    store(stage).kill();
    Box::pin(outage(stage)).await;
    store(stage).start().await;
}

pub(super) async fn freeze_store(stage: &mut Stage) {
    store(stage).signal(Signal::STOP);
    Box::pin(outage(stage)).await;
    store(stage).signal(Signal::CONT);
}

/// Acks, an election and a start must not need the store. Readers of cold records do.
async fn outage(stage: &mut Stage) {
    stage.workload.mark();
    stage.note_gap().await;
    stage.hold().await;
    acks(stage).await;
    let killed = stage.leader().await;
    stage.cluster[killed].kill();
    stage.cluster[killed].start();
    stage.ready().await;
    acks(stage).await;
}

async fn acks(stage: &Stage) {
    let goal = stage.acknowledged() + 10 * MEANWHILE;
    let look = || ready((stage.acknowledged() >= goal).then_some(()));
    eventually("producers get on without the store", look).await;
}

/// Waits until the store has each record once, and the nodes leave it alone. The load must have ended.
pub(super) async fn settle(cluster: &Cluster, store: &Seaweed) {
    let is_cold = |it: &v1::PartitionInfo| {
        it.tier
            .is_some_and(|tier| Some(tier.local_start_offset) == it.end_offset)
    };
    let partitions = all_partitions(cluster, "all records become cold", is_cold).await;
    unchanged("the segments have no gap and no overlap", || {
        let objects = store.list(FOLDER)?;
        let is_whole =
            |it: &v1::PartitionInfo| covered(&objects, it.partition) == Some(0..it.end_offset());
        partitions.iter().all(is_whole).then_some(objects)
    })
    .await;
}

/// The objects that are missing, damaged or left over, by the disks of nodes that have stopped.
pub(super) async fn compare(directories: &[PathBuf], store: &Seaweed) -> Vec<String> {
    let mut listed = store.list(FOLDER).expect("the store runs");
    listed.retain(|it| names::parse(it).is_some());
    let mut described = committed(directories).await;
    assert!(!described.is_empty(), "no replica describes an object");
    let mut differences = Vec::new();
    while let Some(description) = described.pop() {
        // The checksum in a name tells the partitions apart.
        let end = names::object("", &description);
        let Some(at) = listed.iter().position(|it| it.ends_with(&end)) else {
            differences.push(format!("the store lacks {description:?}"));
            continue;
        };
        let name = listed.swap_remove(at);
        let bytes = store.filer("GET", &name, b"").unwrap_or_default().into();
        let decoded = if is_page(&description) {
            page::decode(&description, bytes).map(|segments| described.extend(segments))
        } else {
            object::decode(&description, bytes).map(drop)
        };
        differences.extend(decoded.err().map(|damage| format!("{name}: {damage}")));
    }
    differences.extend(listed.iter().map(|name| format!("{name} is left over")));
    differences
}

/// The descriptions of each partition, from the replica that has applied the most.
async fn committed(directories: &[PathBuf]) -> Vec<TierObject> {
    let mut states = Vec::new();
    for directory in directories {
        let storage = replicas::open(directory);
        for group in storage.groups().expect("it is open") {
            let state = storage.group(group).load().await.expect("readable");
            let applied = state.applied.map(AppliedState::decode);
            let applied = applied.and_then(|it| it.expect("as it was stored").applied);
            states.push((applied.map(|id| id.index), (group.0, state.state_rows)));
        }
        storage.close().await.expect("it closes");
    }
    states.sort_by_key(|(applied, _)| *applied);
    let newest = BTreeMap::from_iter(states.into_iter().map(|(_, rows)| rows));
    let rows = newest.into_values().flatten();
    rows.filter(|(key, _)| key.starts_with(ROW_PREFIX))
        .map(|(_, row)| TierObject::decode(row).expect("as it was stored"))
        .collect()
}
