//! The cost of validation beside an untyped topic, and the speed of a filter in the broker.

mod orders;
mod scan;

use std::time::Instant;

use anyhow::Result;

use self::orders::Typing;
use crate::{
    Plan,
    broker::Broker,
    report::{Figures, Goal, Measure},
    workspace::Workspace,
};

pub(super) fn measure(plan: &Plan) -> Result<Vec<Measure>> {
    let mut figures = Figures::default();
    let mut turns = vec![
        ("with five rules", &plan.workspace, Typing::FiveRules),
        ("typed", &plan.workspace, Typing::Typed),
        ("untyped", &plan.workspace, Typing::Untyped),
    ];
    if let Some(earlier) = &plan.earlier {
        turns.extend([
            ("with five rules, earlier build", earlier, Typing::FiveRules),
            ("typed, earlier build", earlier, Typing::Typed),
            ("untyped, earlier build", earlier, Typing::Untyped),
        ]);
    }
    let mut order: Vec<_> = (0..turns.len()).collect();
    for _ in 0..plan.repeat {
        let mut rates = [0.0; 6];
        for &at in &order {
            let (name, binary, typing) = turns[at];
            let (rate, cpu_ns) = produce(plan, binary, typing)?;
            figures.note(&format!("{name}: produced"), "records/s", rate);
            figures.note(&format!("{name}: broker's CPU for a record"), "ns", cpu_ns);
            rates[at] = rate;
        }
        let [ruled, typed, untyped, earlier @ ..] = rates;
        let mut judge = |name, ratio, goal| figures.judge(name, "x", ratio, Goal::AtLeast(goal));
        judge("typed beside untyped", typed / untyped, 0.7);
        judge("with five rules beside untyped", ruled / untyped, 0.5);
        if plan.earlier.is_some() {
            let [was_ruled, was_typed, was_untyped] = earlier;
            judge("rules beside the earlier build", ruled / was_ruled, 0.97);
            judge("typed beside the earlier build", typed / was_typed, 0.97);
            let ratio = untyped / was_untyped;
            judge("untyped beside the earlier build", ratio, 0.98);
        }
        // A later turn finds a disk that has just worked.
        order.reverse();
    }
    scan::measure(plan, &mut figures)?;
    Ok(figures.into())
}

/// Records a second into a new broker, and its nanoseconds of CPU for each.
fn produce(plan: &Plan, binary: &Workspace, typing: Typing) -> Result<(f64, f64)> {
    let directory = binary.directory()?;
    let broker = Broker::start(binary, directory.path())?;
    orders::create_topic(&broker.client(binary), directory.path(), typing)?;
    orders::ensure_validation(&broker, typing)?;
    let (cpu, start) = (broker.cpu()?, Instant::now());
    let (records, seconds) = orders::produce(&broker, |_| start.elapsed() < plan.run)?;
    Ok((
        records / seconds,
        (broker.cpu()? - cpu).as_secs_f64() * 1e9 / records,
    ))
}
