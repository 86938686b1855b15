//! Records in many volumes: reading them cold, deleting them, and the space that mixed retention takes.

use std::{
    thread,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};

use super::{KIB, restart};
use crate::{
    Plan,
    broker::Broker,
    report::{Goal, Measure},
    workspace::{occupied_bytes, volumes},
};

/// What is read cold.
const READ_BYTES: u64 = 1 << 30;
/// What is deleted.
const DELETED_BYTES: u64 = 10 << 30;
/// Longest that the files may take to go.
const DELETE_MAX: Duration = Duration::from_secs(120);
/// Topics of mixed retention: name, bytes kept, and batches in flight, which decide about their shares of the traffic.
const MIXED: [(&str, &str, &str); 2] = [("long", "1GiB", "4"), ("short", "128MiB", "12")];
/// Runs of mixed retention before the space is looked at, and runs while it is.
const MIXED_RUNS: u32 = 8;

pub(super) fn measure(plan: &Plan) -> Result<Vec<Measure>> {
    let mut measures = vec![cold_reads(plan)?];
    measures.extend(deletion(plan)?);
    measures.extend(mixed_retention(plan)?);
    Ok(measures)
}

fn cold_reads(plan: &Plan) -> Result<Measure> {
    let stored = |volume_bytes: &str| {
        let directory = plan.workspace.directory()?;
        let environment = [("KELDA_VOLUME_BYTES", volume_bytes.to_owned())];
        let broker = Broker::start_with(&plan.workspace, directory.path(), &environment)?;
        broker.client(&plan.workspace).create_topic("stored")?;
        restart::fill(plan, &broker, READ_BYTES)?;
        anyhow::Ok((broker, directory))
    };
    let (many, one) = (stored("16MiB")?, stored("1TiB")?);
    let read = |broker: &Broker| {
        ensure!(
            restart::forget_page_cache(),
            "only root can empty the page cache"
        );
        let read = broker.client(&plan.workspace).read_to_end("stored")?;
        Ok(read.bytes_per_second)
    };
    let ratios = (0..plan.repeat).map(|_| Ok(read(&many.0)? / read(&one.0)?));
    let ratios = ratios.collect::<Result<_>>()?;
    let count = |(_, directory): &(_, tempfile::TempDir)| volumes(&directory.path().join("data"));
    let (many, one) = (count(&many)?.len(), count(&one)?.len());
    let name = format!("cold consume of {many} volumes beside {one}");
    Ok(Measure::new(name, "x", ratios).goal(Goal::AtLeast(0.8)))
}

/// Nothing else is written meanwhile, so the time until the last file is gone bounds that of the writer.
fn deletion(plan: &Plan) -> Result<Vec<Measure>> {
    let directory = plan.workspace.directory()?;
    let data = directory.path().join("data");
    let broker = Broker::start(&plan.workspace, directory.path())?;
    let client = broker.client(&plan.workspace);
    client.create_topic("stored")?;
    let gib = restart::fill(plan, &broker, DELETED_BYTES)? as f64 / f64::from(1 << 30);
    let started = Instant::now();
    client.delete_topic("stored")?;
    // The active volume stays if it has little.
    while volumes(&data)?.len() > 1 {
        ensure!(started.elapsed() < DELETE_MAX, "the volumes stay");
        thread::sleep(Duration::from_millis(1));
    }
    client.create_topic("next")?;
    let seconds = started.elapsed().as_secs_f64();
    let name =
        format!("deleting a topic of {gib:.1} GiB, until its files are gone and another is made");
    Ok(vec![
        Measure::new(name, "s", vec![seconds]).goal(Goal::AtMost(1.0)),
    ])
}

fn mixed_retention(plan: &Plan) -> Result<Vec<Measure>> {
    let directory = plan.workspace.directory()?;
    let environment = [("KELDA_RETENTION_INTERVAL", "1s".to_owned())];
    let broker = Broker::start_with(&plan.workspace, directory.path(), &environment)?;
    let client = broker.client(&plan.workspace);
    for (topic, kept, _) in MIXED {
        client.create_retained(topic, kept)?;
    }
    let (mut amplification, mut rates, mut written) = (Vec::new(), Vec::new(), Vec::new());
    for run in 0..2 * MIXED_RUNS {
        let before = broker.written()?;
        let load = |(topic, _, in_flight): (&str, &str, &str)| {
            let batch = (64 * KIB).to_string();
            client.load(
                topic,
                plan.run,
                &["--batch-bytes", &batch, "--in-flight", in_flight],
            )
        };
        let (loads, space) = thread::scope(|scope| {
            let loads = MIXED.map(|topic| scope.spawn(move || load(topic)));
            // In the middle of the load.
            thread::sleep(plan.run);
            let live = MIXED.iter().map(|(topic, ..)| client.size_bytes(topic));
            let space = live.sum::<Result<u64>>().and_then(|live| {
                Ok(occupied_bytes(&directory.path().join("data"))? as f64 / live as f64)
            });
            (loads.map(|load| load.join().expect("no panic")), space)
        });
        let loads = loads.into_iter().collect::<Result<Vec<_>>>()?;
        if run >= MIXED_RUNS {
            let produced: u64 = loads.iter().map(|load| load.bytes_total).sum();
            amplification.push(space?);
            rates.push(loads.iter().map(|load| load.bytes_per_second).sum::<f64>() / 1e6);
            written.push((broker.written()? - before) as f64 / produced as f64);
        }
    }
    let name = |what: &str| format!("topics that keep 1 GiB and 128 MiB under load, {what}");
    Ok(vec![
        Measure::new(name("disk per byte kept"), "B/B", amplification).goal(Goal::AtMost(1.5)),
        Measure::new(name("written per byte produced"), "B/B", written),
        Measure::new(name("rate"), "MB/s", rates),
    ])
}
