//! Two and four storage writers on one disk beside one: what the default of `--storage-writers` rests on.

use anyhow::Result;

use super::{KIB, UNARY_OPTIONS, batch_options};
use crate::{
    Plan,
    broker::Broker,
    report::{Figures, Measure},
};

const PARTITIONS: u32 = 8;
const LOADS: [&str; 2] = ["8 streams of 64 KiB batches", "200 producers of 50 B"];

pub(super) fn measure(plan: &Plan) -> Result<Vec<Measure>> {
    let mut figures = Figures::default();
    for _ in 0..plan.repeat {
        let one = rates(plan, 1)?;
        for writers in [2, 4] {
            for ((load, rate), one) in LOADS.iter().zip(rates(plan, writers)?).zip(one) {
                let name = format!("{load}, {writers} writers beside 1");
                figures.note(&name, "x", rate / one);
            }
        }
    }
    Ok(figures.into())
}

/// Bytes a second for each of [`LOADS`].
fn rates(plan: &Plan, writers: u32) -> Result<[f64; 2]> {
    let directory = plan.workspace.directory()?;
    let environment = [("KELDA_STORAGE_WRITERS", writers.to_string())];
    let broker = Broker::start_with(&plan.workspace, directory.path(), &environment)?;
    let client = broker.client(&plan.workspace);
    client.create_placed("spread", PARTITIONS, 1)?;
    let batches = batch_options(64 * KIB);
    let batches = batches.iter().map(String::as_str);
    let batches: Vec<&str> = batches.chain(["--producers", "8"]).collect();
    let rate = |options| anyhow::Ok(client.load("spread", plan.run, options)?.bytes_per_second);
    Ok([rate(&batches[..])?, rate(&UNARY_OPTIONS)?])
}
