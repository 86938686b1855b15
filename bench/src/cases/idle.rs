//! A node that has nothing to do.

use std::{thread, time::Duration};

use anyhow::Result;

use super::{MIB, restart::fill};
use crate::{
    Plan,
    broker::Broker,
    report::{Goal, Measure},
};

/// After the last call, until the node counts as idle.
const SETTLE: Duration = Duration::from_secs(5);
/// From a start until the scrub begins.
const SCRUB_DELAY: Duration = Duration::from_secs(60);
/// With the defaults, a pass over 1 GiB takes 1,024 s, and the pause after it a day.
const SCRUB_SHARE: f64 = 1024.0 / (1024.0 + 86_400.0);

/// Memory and CPU of a node with one topic that was used once, and of one that scrubs.
pub(super) fn measure(plan: &Plan) -> Result<Vec<Measure>> {
    let directory = plan.workspace.directory()?;
    let broker = Broker::start(&plan.workspace, directory.path())?;
    let client = broker.client(&plan.workspace);
    client.create_topic("stored")?;
    client.produce_one("stored")?;
    let (resident, idle) = watch(plan, &broker)?;
    broker.kill()?;

    // The first node has finished a pass, and would wait a day for the next.
    let directory = plan.workspace.directory()?;
    let broker = Broker::start(&plan.workspace, directory.path())?;
    broker.client(&plan.workspace).create_topic("stored")?;
    fill(plan, &broker, 1024 * MIB as u64)?;
    broker.kill()?;
    let broker = Broker::start(&plan.workspace, directory.path())?;
    thread::sleep(SCRUB_DELAY);
    let (scrub_resident, scrubbing) = watch(plan, &broker)?;
    let average = idle + (scrubbing - idle) * SCRUB_SHARE;

    let name = format!("idle node over {} s", plan.idle.as_secs());
    let memory = |what, mb| Measure::new(format!("{name}, {what}"), "MB", vec![mb]);
    let cpu = |what, share| Measure::new(format!("{name}, {what}"), "% of a core", vec![share]);
    Ok(vec![
        memory("memory", resident).goal(Goal::AtMost(35.0)),
        cpu("CPU", idle).goal(Goal::AtMost(0.3)),
        memory("during a scrub, memory", scrub_resident).goal(Goal::AtMost(35.0)),
        cpu("during a scrub, CPU", scrubbing),
        cpu("with 1 GiB, computed CPU of a day", average).goal(Goal::AtMost(0.3)),
    ])
}

/// Memory in MB, and CPU in percent of a core.
pub(super) fn watch(plan: &Plan, broker: &Broker) -> Result<(f64, f64)> {
    thread::sleep(SETTLE);
    let before = broker.cpu()?;
    thread::sleep(plan.idle);
    let used = broker.cpu()? - before;
    Ok((
        broker.memory()?.resident as f64 / 1e6,
        used.as_secs_f64() / plan.idle.as_secs_f64() * 100.0,
    ))
}
