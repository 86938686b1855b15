//! What a commit and a restart cost as one node stores more and more.
//!
//! All records are really produced. So that 100 GiB fit any disk, the volumes that nothing here reads again become holes.

use std::{fs, path::Path};

use anyhow::Result;

use super::{KIB, MIB, batch_options, restart, size, until};
use crate::{
    Plan,
    broker::Broker,
    raw::append_and_sync,
    report::{Goal, Measure},
    workspace::volumes,
};

const TOPIC: &str = "stored";
/// Small commits of a run.
const COUNT: u32 = 2_000;
/// Volumes at each end that keep their bytes: they have the first and the last records of the topics.
const KEPT: usize = 2;

/// The figures of one size, a value for each run.
struct Figures {
    p50_ms: Vec<f64>,
    commit_bytes: Vec<f64>,
    /// As multiples of the raw disk's, for each of [`BATCHES`].
    rates: [Vec<f64>; 2],
}

/// Sizes of batches, and what their rates have to be beside the raw disk.
const BATCHES: [(usize, f64); 2] = [(64 * KIB, 1.5), (MIB, 1.4)];

pub(super) fn measure(plan: &Plan) -> Result<Vec<Measure>> {
    let directory = plan.workspace.directory()?;
    let data = directory.path().join("data");
    // The scrub would take the holes for damage. A restarted node is killed before its scrub begins.
    let no_scrub = [("KELDA_SCRUB_BYTES_PER_SECOND", "0".to_owned())];
    let broker = Broker::start_with(&plan.workspace, directory.path(), &no_scrub)?;
    broker.client(&plan.workspace).create_topic(TOPIC)?;
    let (mut stored, mut all, mut measures) = (0, Vec::new(), Vec::new());
    for gib in &plan.stored_gib {
        while stored < gib << 30 {
            stored += load(plan, &broker, MIB)?.0;
            make_holes(&data)?;
        }
        let figures = Figures::measure(plan, &broker, &mut stored)?;
        measures.extend(figures.named(&format!("{gib} GiB stored")));
        all.push((gib, figures));
    }
    if let [(least, first), .., (most, last)] = &all[..] {
        measures.extend(last.beside(first, &format!("{most} GiB beside {least} GiB")));
    }
    // Each time with another amount in the active volume, which the start has to verify.
    let write = |broker: &Broker| load(plan, broker, MIB).and_then(|_| make_holes(&data));
    let restart = restart::restarts(plan, broker, directory.path(), stored, write)?;
    measures.push(restart);
    Ok(measures)
}

/// Appends batches for one run; gives their bytes, and their bytes a second.
fn load(plan: &Plan, broker: &Broker, bytes: usize) -> Result<(u64, f64)> {
    let options = batch_options(bytes);
    let options: Vec<&str> = options.iter().map(String::as_str).collect();
    let client = broker.client(&plan.workspace);
    let load = client.load(TOPIC, plan.run, &options)?;
    Ok((load.bytes_total, load.bytes_per_second))
}

fn make_holes(data: &Path) -> Result<()> {
    let volumes = volumes(data)?;
    let middle = volumes.get(KEPT..volumes.len().saturating_sub(KEPT));
    for volume in middle.unwrap_or_default() {
        let file = fs::OpenOptions::new().write(true).open(volume)?;
        let length = file.metadata()?.len();
        file.set_len(0)?;
        file.set_len(length)?;
    }
    // So that the next figure does not pay for it.
    rustix::fs::sync();
    Ok(())
}

impl Figures {
    fn measure(plan: &Plan, broker: &Broker, stored: &mut u64) -> Result<Self> {
        let client = broker.client(&plan.workspace);
        let (mut p50_ms, mut commit_bytes) = (Vec::new(), Vec::new());
        for _ in 0..plan.repeat {
            let before = broker.written()?;
            let acks = client.latency(TOPIC, COUNT)?;
            commit_bytes.push((broker.written()? - before) as f64 / acks.records_total as f64);
            p50_ms.push(acks.latency()?.p50);
        }
        let mut rates = [Vec::new(), Vec::new()];
        for ((bytes, _), rates) in BATCHES.into_iter().zip(&mut rates) {
            for _ in 0..plan.repeat {
                let raw = append_and_sync(&plan.workspace, bytes, until(plan))?;
                let (total, rate) = load(plan, broker, bytes)?;
                *stored += total;
                rates.push(rate / raw.bytes_per_second);
            }
        }
        Ok(Self {
            p50_ms,
            commit_bytes,
            rates,
        })
    }

    fn named(&self, name: &str) -> Vec<Measure> {
        let small = |what: &str| format!("{name}, 1 KiB, one in flight, {what}");
        let mut measures = vec![
            Measure::new(small("ack p50"), "ms", self.p50_ms.clone()),
            Measure::new(small("written"), "B/commit", self.commit_bytes.clone()),
        ];
        for ((bytes, goal), rates) in BATCHES.into_iter().zip(&self.rates) {
            let name = format!("{name}, batches of {}", size(bytes));
            measures.push(Measure::new(name, "x raw", rates.clone()).goal(Goal::AtLeast(goal)));
        }
        measures
    }

    fn beside(&self, first: &Self, name: &str) -> Vec<Measure> {
        let ratio = |what: &str, last: &[f64], first: &[f64], goal| {
            let ratios = last.iter().zip(first).map(|(last, first)| last / first);
            Measure::new(format!("{name}, {what}"), "x", ratios.collect()).goal(goal)
        };
        let flat = Goal::AtMost(1.3);
        let mut measures = vec![
            ratio("ack p50", &self.p50_ms, &first.p50_ms, flat),
            ratio("written", &self.commit_bytes, &first.commit_bytes, flat),
        ];
        for (at, (bytes, _)) in BATCHES.into_iter().enumerate() {
            let what = format!("batches of {}", size(bytes));
            let (last, first) = (&self.rates[at], &first.rates[at]);
            measures.push(ratio(&what, last, first, Goal::AtLeast(0.9)));
        }
        measures
    }
}
