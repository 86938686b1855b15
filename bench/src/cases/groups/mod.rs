//! Consumer groups and queues, one part a file.
//!
//! Members are tasks on one thread of this program: a thousand processes would leave the brokers no CPU. `rig` starts the
//! nodes, `member` speaks `Subscribe`, and `grpc` carries the messages.

mod commits;
mod gateway;
mod grpc;
mod idle;
mod latency;
mod member;
mod queue;
mod rebalance;
mod rig;
mod takeover;

use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::ValueEnum;
use futures::FutureExt as _;
use tokio::{runtime, time::timeout};

use crate::{
    Plan,
    report::{Goal, Measure},
};

/// How long a part may take beyond its runs.
const SETUP_MAX: Duration = Duration::from_secs(180);

/// A part of the case.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Part {
    /// LOG through a node that leads nothing, beside plain Consume.
    Gateway,
    /// Settled records a second in both queue modes.
    Queue,
    /// Commits a second.
    Commits,
    /// From produce to delivery.
    Latency,
    /// 1,000 consumer groups that have nothing to do.
    Idle,
    /// Other nodes take over 10,000 consumer groups.
    Takeover,
    /// 50 members share 100 partitions.
    Rebalance,
}

/// The figures so far. They outlive a part that fails.
#[derive(Default)]
struct Figures(Vec<Measure>);

/// The parts that the plan names, or all. A part that fails is a row with a missed goal.
pub(super) fn measure(plan: &Plan) -> Vec<Measure> {
    let mut figures = Figures::default();
    let parts = match &plan.parts[..] {
        [] => Part::value_variants(),
        named => named,
    };
    for part in parts {
        eprintln!("-- {}", part.name());
        if let Err(error) = part.measure(plan, &mut figures) {
            let name = format!("part {} failed: {error:#}", part.name());
            figures.judge(&name, "failures", 1.0, Goal::AtMost(0.0));
        }
    }
    figures.0
}

impl Part {
    /// Its name on the command line.
    pub(crate) fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    fn measure(self, plan: &Plan, figures: &mut Figures) -> Result<()> {
        let part = match self {
            Self::Gateway => gateway::measure(plan, figures).boxed_local(),
            Self::Queue => queue::measure(plan, figures).boxed_local(),
            Self::Commits => commits::measure(plan, figures).boxed_local(),
            Self::Latency => latency::measure(plan, figures).boxed_local(),
            Self::Idle => idle::measure(plan, figures).boxed_local(),
            Self::Takeover => takeover::measure(plan, figures).boxed_local(),
            Self::Rebalance => rebalance::measure(plan, figures).boxed_local(),
        };
        let limit = SETUP_MAX + plan.run * plan.repeat * 12;
        // A runtime of its own, so that no connection outlives the part.
        let runtime = runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        runtime.block_on(async { timeout(limit, part).await.context("it takes too long")? })
    }
}

impl Figures {
    /// Adds a run to the figure of this name and unit.
    fn note(&mut self, name: &str, unit: &'static str, value: f64) {
        self.add(Measure::new(name, unit, vec![value]));
    }

    /// The same for a figure with a goal.
    fn judge(&mut self, name: &str, unit: &'static str, value: f64, goal: Goal) {
        self.add(Measure::new(name, unit, vec![value]).goal(goal));
    }

    fn add(&mut self, run: Measure) {
        eprint!("{}", run.row());
        if !self.0.iter_mut().any(|known| known.absorb(&run)) {
            self.0.push(run);
        }
    }
}

fn milliseconds(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}
