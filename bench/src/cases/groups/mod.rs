//! Consumer groups and queues, one part a file.
//!
//! Members are tasks on one thread of this program: a thousand processes would leave the brokers no CPU. `rig` starts the
//! nodes, and `member` speaks `Subscribe`.

mod commits;
mod gateway;
mod idle;
mod latency;
pub(super) mod member;
mod queue;
mod rebalance;
pub(super) mod rig;
mod takeover;

use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::ValueEnum;
use futures::FutureExt as _;
use tokio::time::timeout;

use super::block_on;
use crate::{
    Plan,
    report::{Figures, Goal, Measure},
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

/// The parts that the plan names, or all. A part that fails is a row with a missed goal.
pub(super) fn measure(plan: &Plan) -> Vec<Measure> {
    let mut measures = Vec::new();
    let parts = match &plan.parts[..] {
        [] => Part::value_variants(),
        named => named,
    };
    for part in parts {
        eprintln!("-- {}", part.name());
        let mut figures = Figures::default();
        if let Err(error) = part.measure(plan, &mut figures) {
            let name = format!("part {} failed: {error:#}", part.name());
            figures.judge(&name, "failures", 1.0, Goal::AtMost(0.0));
        }
        for measure in Vec::<Measure>::from(figures) {
            measures.push(measure.in_part(part.name()));
        }
    }
    measures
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
        block_on(async { timeout(limit, part).await.context("it takes too long")? })
    }
}

fn milliseconds(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}
