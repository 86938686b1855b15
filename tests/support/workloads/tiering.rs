//! The faults of a tiered topic's store, and the comparison of its objects with the committed state.

use std::{collections::BTreeMap, path::PathBuf};

use kelda_proto::{
    internal::v1::{AppliedState, TierObject},
    v1::{self, topic_service_client::TopicServiceClient},
};
use kelda_server::machine::partition::tier::{ROW_PREFIX, is_page};
use kelda_tier::{names, object, page};
use prost::Message as _;
use rustix::process::Signal;

use crate::{
    cluster::{Cluster, Proxy, channel},
    faults::{Kind, replicas},
    objects::{covered, unchanged},
    seaweed::Seaweed,
    wait::eventually,
};

pub(super) const TOPIC: &str = "tiered";
const FOLDER: &str = "tier";
pub(super) const FLAGS: [&str; 5] = [
    "--tier=s3://backups/tier",
    "--tier-segment-bytes=64KiB",
    "--tier-page-segments=4",
    "--tier-delete-delay=1s",
    "--retention-interval=200ms",
];

pub(crate) struct Store {
    server: Box<Seaweed>,
    /// Nodes in networks of their own cannot reach the loopback of this process.
    proxy: Option<Proxy>,
    is_killed: bool,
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

impl Store {
    pub(crate) async fn start(cluster: &Cluster) -> Self {
        let (server, mut proxy) = (Box::new(Seaweed::new().await), None);
        if let Some(host) = cluster.host() {
            let target = ([127, 0, 0, 1], server.port("s3.port")).into();
            proxy = Some(Proxy::start_at((host, 0).into(), target).await);
        }
        Self {
            server,
            proxy,
            is_killed: false,
        }
    }

    pub(crate) fn environment(&self) -> impl Iterator<Item = (String, String)> {
        let mut all = self.server.environment("http", "writer");
        let direct = ([127, 0, 0, 1], self.server.port("s3.port")).into();
        let address = self.proxy.as_ref().map_or(direct, Proxy::address);
        // This one has priority, and the user's shell may have it.
        all.push(("AWS_ENDPOINT_URL_S3", format!("http://{address}")));
        all.into_iter().map(|it| (it.0.to_owned(), it.1))
    }

    pub(crate) fn fail(&mut self, kind: Kind) {
        self.is_killed = kind == Kind::Kill;
        match kind {
            Kind::Kill => self.server.kill(),
            Kind::Freeze => self.server.signal(Signal::STOP),
            _ => self.proxy.as_ref().expect("the nodes are apart").cut(),
        }
    }

    pub(crate) async fn heal(&mut self) {
        if std::mem::take(&mut self.is_killed) {
            self.server.start().await;
        }
        self.server.signal(Signal::CONT);
        self.proxy.iter().for_each(Proxy::heal);
    }

    /// Waits until the store has each record once, and the nodes leave it alone. The load must have ended.
    pub(crate) async fn settle(&self, cluster: &Cluster) {
        let is_cold = |it: &v1::PartitionInfo| {
            it.tier
                .is_some_and(|tier| Some(tier.local_start_offset) == it.end_offset)
        };
        let partitions = all_partitions(cluster, "all records become cold", is_cold).await;
        unchanged("the segments have no gap and no overlap", || {
            let objects = self.server.list(FOLDER)?;
            let is_whole = |it: &v1::PartitionInfo| {
                covered(&objects, it.partition) == Some(0..it.end_offset())
            };
            partitions.iter().all(is_whole).then_some(objects)
        })
        .await;
    }

    /// The objects that are missing, damaged or left over, by the disks of nodes that have stopped.
    pub(crate) async fn compare(&self, directories: &[PathBuf]) -> Vec<String> {
        let store = &self.server;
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
