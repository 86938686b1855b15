//! From produce to delivery at 1,000 records a second, beside the acks of the same records and plain Consume.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use futures::future::try_join;
use kelda_proto::{
    batch,
    limits::DECOMPRESSED_BYTES_MAX,
    v1::{self, GroupMode, LogRecord, consume_response::Event},
};
use tokio::{task::JoinSet, time::sleep_until};

use super::{
    Figures,
    member::Member,
    milliseconds,
    rig::{Rig, SIZES, produce, record},
};
use crate::{
    Plan,
    grpc::{Call, Connection},
    report::Goal,
};

const INTERVAL: Duration = Duration::from_millis(1);
/// The first records do not count.
const WARM_UP: usize = 100;
/// A LOG member commits after so many records. A member of a queue acks each message.
const COMMIT_RECORDS: i64 = 100;
const READERS: [(&str, Option<GroupMode>); 3] = [
    ("Consume", None),
    ("LOG", Some(GroupMode::Log)),
    ("QUEUE", Some(GroupMode::Queue)),
];

enum Reader {
    Plain(Call),
    Member(Member, GroupMode),
}

/// Producer and reader call the partition's leader. Of three nodes, another one is the coordinator.
pub(super) async fn measure(plan: &Plan, figures: &mut Figures) -> Result<()> {
    let count = WARM_UP + plan.run.div_duration_f64(INTERVAL) as usize;
    for size in SIZES {
        let rig = Rig::start(plan, size).await?;
        rig.coordinate(1).await?;
        for (turn, (kind, mode)) in (0..plan.repeat).flat_map(|_| READERS).enumerate() {
            let topic = format!("live-{turn}");
            rig.create(&topic, 1, size).await?;
            rig.lead(&topic, 1, 0).await?;
            let reader = Reader::open(&rig.connect(0).await?, &topic, mode).await?;
            let (producer, started) = (rig.connect(0).await?, Instant::now());
            let sending = send(&producer, &topic, count, started);
            let (acks, deliveries) = try_join(sending, reader.receive(count, started)).await?;
            let ([ack_p50, ack_p99], [p50, p99]) = (percentiles(acks), percentiles(deliveries));
            for (figure, value, bound) in [
                ("ack p50", ack_p50, None),
                ("ack p99", ack_p99, None),
                ("delivery p50 beyond ack p50", p50 - ack_p50, Some(1.0)),
                ("delivery p99", p99, Some(10.0)),
            ] {
                let name = format!("{}, {kind} at 1000 records/s, {figure}", rig.name());
                match mode.and(bound) {
                    Some(bound) => figures.judge(&name, "ms", value, Goal::AtMost(bound)),
                    None => figures.note(&name, "ms", value),
                }
            }
        }
    }
    Ok(())
}

/// Sends on schedule without waiting for acks, and returns their times. The key says when a record was sent.
async fn send(
    connection: &Connection,
    topic: &str,
    count: usize,
    started: Instant,
) -> Result<Vec<Duration>> {
    // A task each: in one task, acks would be seen later than deliveries.
    let mut sends = JoinSet::new();
    for number in (0..).take(count) {
        sleep_until((started + INTERVAL * number).into()).await;
        let (connection, topic) = (connection.clone(), topic.to_owned());
        sends.spawn(async move {
            let sent = started.elapsed();
            let stamped = record(Some(sent.as_nanos().to_string()), 100);
            produce(&connection, &topic, vec![stamped]).await?;
            anyhow::Ok(started.elapsed() - sent)
        });
    }
    sends.join_all().await.into_iter().collect()
}

/// The 50th and the 99th, in milliseconds.
fn percentiles(mut times: Vec<Duration>) -> [f64; 2] {
    let times = &mut times[WARM_UP..];
    times.sort_unstable();
    [50, 99].map(|percent| milliseconds(times[times.len() * percent / 100]))
}

impl Reader {
    async fn open(connection: &Connection, topic: &str, mode: Option<GroupMode>) -> Result<Self> {
        let Some(mode) = mode else {
            let request = v1::ConsumeRequest {
                topic: topic.to_owned(),
                start: Some(v1::StartPosition::earliest()),
                follow: true,
                ..Default::default()
            };
            return connection
                .begin("ConsumeService/Consume", &request, true)
                .await
                .map(Self::Plain);
        };
        let mut member = Member::join(connection, topic, topic, mode).await?;
        member.credit(1000);
        Ok(Self::Member(member, mode))
    }

    /// How long each of `count` records took.
    async fn receive(mut self, count: usize, started: Instant) -> Result<Vec<Duration>> {
        let mut times = Vec::with_capacity(count);
        while times.len() < count {
            for record in self.next().await? {
                let sent = Duration::from_nanos(std::str::from_utf8(record.key())?.parse()?);
                times.push(started.elapsed() - sent);
            }
        }
        if let Self::Member(member, _) = self {
            member.leave().await?;
        }
        Ok(times)
    }

    async fn next(&mut self) -> Result<Vec<LogRecord>> {
        let (plain, packed) = match self {
            Self::Plain(call) => {
                let response: v1::ConsumeResponse =
                    call.next().await?.context("the stream has ended")?;
                let Some(Event::Records(got)) = response.event else {
                    return Ok(Vec::new());
                };
                (got.records, got.batches)
            }
            Self::Member(member, mode) => {
                let got = member.records().await?;
                if *mode != GroupMode::Log {
                    member.ack(&got);
                } else if got.first_offset / COMMIT_RECORDS < got.next_offset / COMMIT_RECORDS {
                    member.commit(&got);
                }
                (got.records, got.batches)
            }
        };
        let mut records: Vec<_> = plain.into_iter().filter_map(|it| it.record).collect();
        for packed in packed.into_iter().filter_map(|it| it.batch) {
            records.extend(batch::unpack(&packed, DECOMPRESSED_BYTES_MAX)?);
        }
        Ok(records)
    }
}
