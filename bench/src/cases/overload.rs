//! One honest producer beside clients that take all they can get.

use std::time::Duration;

use anyhow::Result;
use tokio::runtime::Runtime;

use super::MIB;
use crate::{
    Plan,
    attacks::{Attack, HONEST_TOPIC, REST_MAX, SLOWER_MAX, WHOLE, until_rest},
    broker::Broker,
    client::Client,
    report::{Goal, Measure},
};

/// For each attack: latency of the honest producer against that before, its errors, memory, and time to rest.
pub(super) fn measure(plan: &Plan) -> Result<Vec<Measure>> {
    let all = Attack::ALL.map(|attack| measure_one(plan, attack));
    let all: Result<Vec<_>> = all.into_iter().collect();
    Ok(all?.into_iter().flatten().collect())
}

fn measure_one(plan: &Plan, attack: Attack) -> Result<Vec<Measure>> {
    let runtime = Runtime::new()?;
    let (mut slower, mut errors, mut memory, mut rest) =
        (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    for _ in 0..plan.repeat {
        let directory = plan.workspace.directory()?;
        let broker = Broker::start(&plan.workspace, directory.path())?;
        let client = broker.client(&plan.workspace);
        client.create_topic(HONEST_TOPIC)?;
        runtime.block_on(attack.prepare(broker.address(), WHOLE))?;
        let wait_for_rest = || runtime.block_on(until_rest(async || broker.cpu()));
        wait_for_rest()?;
        let (before, _) = honest(&client, plan.run);
        broker.forget_peak()?;
        let resident = broker.memory()?.resident;

        let running = runtime.block_on(attack.begin(broker.address(), WHOLE))?;
        let (during, failed) = honest(&client, plan.run);
        let peak = broker.memory()?.resident_peak;
        drop(running);

        slower.push(during / before);
        errors.push(failed);
        memory.push(peak.saturating_sub(resident) as f64 / MIB as f64);
        rest.push(wait_for_rest()?.as_secs_f64());
    }
    let name = attack.name();
    Ok(vec![
        Measure::new(
            format!("{name}: p99 of an honest producer, against before"),
            "times",
            slower,
        )
        .goal(Goal::AtMost(SLOWER_MAX.into())),
        Measure::new(format!("{name}: its errors"), "", errors).goal(Goal::AtMost(0.0)),
        Measure::new(format!("{name}: memory"), "MiB", memory)
            .goal(Goal::AtMost(attack.memory_mib_max().into())),
        Measure::new(format!("{name}: until at rest after it"), "s", rest)
            .goal(Goal::AtMost(REST_MAX.as_secs_f64())),
    ])
}

/// The 99th percentile in milliseconds, and errors. Who gets nothing waits all the time.
pub(super) fn honest(client: &Client<'_>, run: Duration) -> (f64, f64) {
    let load = client.honest(HONEST_TOPIC, run);
    let figures = load.and_then(|load| Ok((load.latency()?.p99, load.errors as f64)));
    figures.unwrap_or((run.as_secs_f64() * 1000.0, 1.0))
}
