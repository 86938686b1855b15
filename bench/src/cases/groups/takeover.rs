//! All coordinators, with 10,000 consumer groups and 100,000 offsets, move at once: by hand-over, then by kill -9.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::{
    StreamExt as _, TryStreamExt as _,
    future::{try_join, try_join_all},
    stream,
};
use kelda_proto::v1;
use tokio::time::sleep;

use super::{
    Figures,
    rig::{COORDINATORS, Rig, produce, record, retry},
};
use crate::{Plan, cases::key_for_each, cluster::NODES, grpc::Connection, report::Goal};

const TOPIC: &str = "read";
/// A consumer group is named by its number.
const GROUPS: u32 = 10_000;
const PARTITIONS: u32 = 10;
/// Records of each partition.
const RECORDS: u32 = 100;
/// Calls in flight while offsets are stored or checked.
const IN_FLIGHT: usize = 128;
/// Between two looks for an election.
const LOOK_AGAIN: Duration = Duration::from_millis(10);

/// Each time ends when every coordinator has answered FetchOffsets. Afterwards all offsets are checked.
pub(super) async fn measure(plan: &Plan, figures: &mut Figures) -> Result<()> {
    let name = |since: &str| {
        let offsets = GROUPS * PARTITIONS;
        format!("takeover of {GROUPS} consumer groups with {offsets} offsets, from {since}")
    };
    for _ in 0..plan.repeat {
        let mut rig = Rig::start(plan, NODES).await?;
        rig.create(TOPIC, PARTITIONS, NODES).await?;
        rig.lead(TOPIC, PARTITIONS, 0).await?;
        rig.coordinate(0).await?;
        let connection = rig.connect(0).await?;
        for key in key_for_each(PARTITIONS) {
            produce(
                &connection,
                TOPIC,
                vec![record(Some(key.to_string()), 1); RECORDS as usize],
            )
            .await?;
        }
        for_all(|group| commit(&connection, group)).await?;
        let probes = key_for_each(COORDINATORS);
        let probe = || try_join_all(probes.iter().map(|group| check(&connection, *group)));

        let asked = Instant::now();
        rig.coordinate(NODES - 1).await?;
        probe().await?;
        let seconds = asked.elapsed().as_secs_f64();
        figures.judge(
            &name("the call to hand over"),
            "s",
            seconds,
            Goal::AtMost(1.0),
        );

        let survivors = try_join_all((0..NODES - 1).map(|node| rig.connect(node))).await?;
        let before = led(&survivors).await?;
        let killed = Instant::now();
        rig.kill_last()?;
        let answer = async { probe().await.map(|_| Instant::now()) };
        let (elected, answered) = try_join(before_election(&survivors, before), answer).await?;
        ensure!(elected < answered, "the election was seen too late");
        figures.note(&name("kill -9"), "s", (answered - killed).as_secs_f64());
        let seconds = (answered - elected).as_secs_f64();
        figures.judge(
            &name("the first election after it"),
            "s",
            seconds,
            Goal::AtMost(1.0),
        );
        for_all(|group| check(&connection, group)).await?;
    }
    Ok(())
}

/// The last time at which the nodes were seen to lead no more partitions than `before`.
async fn before_election(nodes: &[Connection], before: i32) -> Result<Instant> {
    let mut seen = Instant::now();
    loop {
        let now = Instant::now();
        if led(nodes).await? > before {
            return Ok(seen);
        }
        seen = now;
        sleep(LOOK_AGAIN).await;
    }
}

/// Number of partitions that the nodes lead. Their metrics may be a second old.
async fn led(nodes: &[Connection]) -> Result<i32> {
    let mut count = 0;
    for node in nodes {
        let status: v1::GetStatusResponse = node.unary("ClusterService/GetStatus", &()).await?;
        count += status.node.unwrap_or_default().leader_count;
    }
    Ok(count)
}

async fn for_all<F: Future<Output = Result<()>>>(call: impl Fn(u32) -> F) -> Result<()> {
    stream::iter(0..GROUPS)
        .map(call)
        .buffer_unordered(IN_FLIGHT)
        .try_collect()
        .await
}

fn offsets(group: u32) -> Vec<v1::GroupOffset> {
    let offset = |partition: u32| v1::GroupOffset {
        topic: TOPIC.to_owned(),
        partition: partition.cast_signed(),
        offset: (1 + (group + partition) % RECORDS).into(),
        ..Default::default()
    };
    (0..PARTITIONS).map(offset).collect()
}

async fn commit(connection: &Connection, group: u32) -> Result<()> {
    let request = v1::CommitOffsetsRequest {
        group: group.to_string(),
        offsets: offsets(group),
    };
    retry(|| connection.unary("GroupService/CommitOffsets", &request)).await
}

async fn check(connection: &Connection, group: u32) -> Result<()> {
    let request = v1::FetchOffsetsRequest {
        group: group.to_string(),
        topic: String::new(),
    };
    let mut fetched: v1::FetchOffsetsResponse =
        retry(|| connection.unary("GroupService/FetchOffsets", &request)).await?;
    fetched.offsets.sort_by_key(|offset| offset.partition);
    ensure!(
        fetched.offsets == offsets(group),
        "consumer group {group} has {fetched:?}"
    );
    Ok(())
}
