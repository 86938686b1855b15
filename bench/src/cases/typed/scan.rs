//! A filter that matches one record in a hundred: alone, beside a Python reader, and beside another client.

use std::{
    process::{Command, Stdio},
    thread,
    time::Instant,
};

use anyhow::{Context as _, Result, ensure};
use kelda_proto::v1::{self, start_position::Position};

use super::orders::{self, FILTER, TOPIC, Typing};
use crate::{
    Plan,
    broker::Broker,
    cases::block_on,
    grpc::Connection,
    report::{Figures, Goal},
};

/// 300 MB, which is more than the broker keeps in memory.
const RECORDS: u64 = 1_500_000;
const OTHER_TOPIC: &str = "other";

pub(super) fn measure(plan: &Plan, figures: &mut Figures) -> Result<()> {
    output(Command::new("make").args(["-s", "-C", "bench/peers", "python-kelda"]))?;
    let directory = plan.workspace.directory()?;
    let broker = Broker::start(&plan.workspace, directory.path())?;
    let client = broker.client(&plan.workspace);
    client.create_topic(OTHER_TOPIC)?;
    orders::create_topic(&client, directory.path(), Typing::Typed)?;
    orders::produce(&broker, |sent| sent < RECORDS)?;
    let p99 = || -> Result<f64> {
        let load = client.honest(OTHER_TOPIC, plan.run)?;
        ensure!(load.errors == 0, "calls of the other client failed");
        Ok(load.latency()?.p99)
    };
    for _ in 0..plan.repeat {
        let (cpu, start) = (broker.cpu()?, Instant::now());
        let records = scan(&broker, || start.elapsed() < plan.run)?;
        figures.note(
            "scanned",
            "records/s",
            records / start.elapsed().as_secs_f64(),
        );
        let rate = records / (broker.cpu()? - cpu).as_secs_f64();
        figures.judge("scanned by one core", "records/s", rate, Goal::AtLeast(1e6));

        let (itself, in_broker) = (python(&broker, "")?, python(&broker, FILTER)?);
        figures.note("Python, filtering by itself", "records/s", itself);
        figures.note("Python, filtering in the broker", "records/s", in_broker);
        figures.judge(
            "Python, gain of the broker's filter",
            "x",
            in_broker / itself,
            Goal::AtLeast(3.0),
        );

        let alone = p99()?;
        let beside = thread::scope(|scope| {
            let other = scope.spawn(p99);
            scan(&broker, || !other.is_finished())?;
            other.join().expect("the client does not panic")
        })?;
        figures.note("another client's p99 without a scan", "ms", alone);
        figures.note("another client's p99 during a scan", "ms", beside);
        figures.judge(
            "another client's p99, during beside without",
            "x",
            beside / alone,
            Goal::AtMost(2.0),
        );
    }
    Ok(())
}

/// Reads the whole topic again and again, and returns how many records the broker has scanned.
fn scan(broker: &Broker, goes_on: impl Fn() -> bool) -> Result<f64> {
    block_on(async {
        let connection = Connection::open(broker.address()).await?;
        let mut scanned = 0;
        while goes_on() {
            let (mut offset, mut matches) = (0, 0);
            while offset < RECORDS as i64 {
                let request = v1::FetchRequest {
                    topic: TOPIC.to_owned(),
                    start: Some(v1::StartPosition {
                        position: Some(Position::Offset(offset)),
                    }),
                    filter: FILTER.to_owned(),
                    ..Default::default()
                };
                let response: v1::FetchResponse =
                    connection.unary("ConsumeService/Fetch", &request).await?;
                ensure!(response.next_offset > offset, "the scan stands at {offset}");
                offset = response.next_offset;
                matches += response.records.len() as u64;
            }
            ensure!(matches * 100 == RECORDS, "{matches} records matched");
            scanned += RECORDS;
        }
        Ok(scanned as f64)
    })
}

/// Records a second that a Python reader gets through.
fn python(broker: &Broker, filter: &str) -> Result<f64> {
    let mut command = Command::new("bench/peers/target/python-kelda/bin/python");
    command.arg("bench/peers/python/filtering.py");
    command.args([&broker.address().to_string(), TOPIC, filter]);
    let (matches, seconds): (u64, f64) = serde_json::from_slice(&output(&mut command)?)?;
    ensure!(matches * 100 == RECORDS, "Python found {matches} records");
    Ok(RECORDS as f64 / seconds)
}

fn output(command: &mut Command) -> Result<Vec<u8>> {
    let output = command.stderr(Stdio::inherit()).output();
    let output = output.with_context(|| format!("cannot start {command:?}"))?;
    ensure!(output.status.success(), "{command:?} failed");
    Ok(output.stdout)
}
