//! A LOG member on a node that leads nothing, beside plain Consume from the leader and through that node.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::future::try_join_all;
use kelda_proto::v1::{self, consume_response::Event};

use super::{
    Figures,
    member::Member,
    rig::{Rig, metric, produce, record},
};
use crate::{Plan, cases::KIB, cluster::NODES, grpc::Connection, report::Goal};

const TOPIC: &str = "stored";
/// Records of 1 KiB in a produce.
const BATCH_RECORDS: usize = 256;
/// Produces in flight.
const IN_FLIGHT: usize = 8;
/// Records that are stored, unless that takes longer than a run: 512 MiB.
const RECORDS_MAX: i64 = 512 << 10;
/// Twice the window of a stream.
const CREDIT: i64 = 8192;

/// Each reader goes from the start of the log to its end, again and again. Its time begins when it has joined or started.
pub(super) async fn measure(plan: &Plan, figures: &mut Figures) -> Result<()> {
    let rig = Rig::start(plan, NODES).await?;
    rig.create(TOPIC, 1, NODES).await?;
    let status = rig.status(0).await?;
    let gateway = usize::from(status.catalog_leader_id == status.node.map(|node| node.id));
    let leader = gateway + 1;
    rig.lead(TOPIC, 1, leader).await?;
    rig.coordinate(leader).await?;
    let direct = rig.connect(leader).await?;
    let end = store(&direct, plan.run).await?;
    let through = rig.connect(gateway).await?;
    // The first read fills caches.
    consume(&through, end).await?;
    let mut groups = 0;
    for _ in 0..plan.repeat {
        let (mut times, mut passes) = ([Duration::ZERO; 3], 0);
        while times.iter().sum::<Duration>() < plan.run {
            (groups, passes) = (groups + 1, passes + 1);
            times[0] += consume(&direct, end).await?;
            times[1] += consume(&through, end).await?;
            times[2] += subscribe(&through, &format!("reader-{groups}"), end).await?;
        }
        let led = metric(&rig.addresses[gateway..=gateway], "kelda_led_partitions")?;
        ensure!(led == 0.0, "the gateway leads {led} partitions");
        let megabytes = (passes * end) as f64 * KIB as f64 / 1e6;
        let [plain, forwarded, log] = times.map(|time| megabytes / time.as_secs_f64());
        figures.note("Consume from the leader", "MB/s", plain);
        figures.note("Consume through a gateway", "MB/s", forwarded);
        let name = "LOG through a gateway";
        figures.note(name, "MB/s", log);
        figures.judge(
            name,
            "x Consume from the leader",
            log / plain,
            Goal::AtLeast(0.7),
        );
        figures.note(name, "x Consume through it", log / forwarded);
    }
    Ok(())
}

/// Fills the log, and returns its end.
async fn store(connection: &Connection, run: Duration) -> Result<i64> {
    let (started, mut end) = (Instant::now(), 0);
    while end < RECORDS_MAX && started.elapsed() < run {
        let batch = |_| produce(connection, TOPIC, vec![record(None, KIB); BATCH_RECORDS]);
        try_join_all((0..IN_FLIGHT).map(batch)).await?;
        end += (IN_FLIGHT * BATCH_RECORDS) as i64;
    }
    Ok(end)
}

async fn consume(connection: &Connection, end: i64) -> Result<Duration> {
    let request = v1::ConsumeRequest {
        topic: TOPIC.to_owned(),
        format: v1::RecordFormat::Batches.into(),
        ..Default::default()
    };
    let mut call = connection
        .begin("ConsumeService/Consume", &request, true)
        .await?;
    let (started, mut read) = (Instant::now(), 0);
    while read < end {
        let response: v1::ConsumeResponse = call.next().await?.context("records are missing")?;
        if let Some(Event::Records(records)) = response.event {
            read += count(&records.batches);
        }
    }
    let time = started.elapsed();
    call.finish().await?;
    Ok(time)
}

/// The member commits after each message.
async fn subscribe(connection: &Connection, group: &str, end: i64) -> Result<Duration> {
    let mut member = Member::join(connection, group, TOPIC, v1::GroupMode::Log).await?;
    let (started, mut read) = (Instant::now(), 0);
    member.credit(CREDIT);
    while read < end {
        let records = member.records().await?;
        read += count(&records.batches);
        ensure!(
            read == records.next_offset,
            "records are missing or repeated"
        );
        member.commit(&records);
    }
    let time = started.elapsed();
    member.leave().await?;
    Ok(time)
}

fn count(batches: &[v1::StoredBatch]) -> i64 {
    let batches = batches.iter().filter_map(|stored| stored.batch.as_ref());
    batches.map(|batch| i64::from(batch.record_count)).sum()
}
