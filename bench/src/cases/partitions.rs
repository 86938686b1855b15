//! One node with 8, 1,000 and 10,000 partitions: what each costs while it is idle, and what it takes from producers.

use anyhow::Result;

use super::UNARY_OPTIONS;
use crate::{
    Plan,
    broker::Broker,
    report::{Figures, Goal, Measure},
};

const FEW: u32 = 8;
/// With the part of the rate of [`FEW`] that is aimed at.
const MANY: [(u32, f64); 2] = [(1_000, 0.8), (10_000, 0.6)];

pub(super) fn measure(plan: &Plan) -> Result<Vec<Measure>> {
    let mut figures = Figures::default();
    for _ in 0..plan.repeat {
        let few = run(plan, FEW, &mut figures)?;
        for (partitions, goal) in MANY {
            let ratio = run(plan, partitions, &mut figures)? / few;
            let name = format!("{partitions} partitions beside {FEW}, 200 producers of 50 B");
            figures.judge(&name, "x", ratio, Goal::AtLeast(goal));
        }
    }
    Ok(figures.into())
}

/// Gives the records a second.
fn run(plan: &Plan, partitions: u32, figures: &mut Figures) -> Result<f64> {
    let directory = plan.workspace.directory()?;
    let broker = Broker::start(&plan.workspace, directory.path())?;
    let client = broker.client(&plan.workspace);
    let empty = broker.memory()?.resident;
    let each =
        || Ok(broker.memory()?.resident.saturating_sub(empty) as f64 / f64::from(partitions));
    client.create_placed("many", partitions, 1)?;
    let idle: Result<f64> = each();
    let rate = client.load("many", plan.run, &UNARY_OPTIONS)?;
    let name = |what: &str| format!("{partitions} partitions, {what}");
    let rate = rate.records_per_second;
    figures.note(&name("200 producers of 50 B"), "records/s", rate);
    if partitions == MANY[1].0 {
        let goal = Goal::AtMost(30.0);
        figures.judge(&name("memory of each while idle"), "KB", idle? / 1e3, goal);
        figures.note(&name("memory of each after the load"), "KB", each()? / 1e3);
    }
    Ok(rate)
}
