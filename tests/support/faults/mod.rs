//! One set of faults for all workloads, in the tests and in `make chaos`. docs/internals/faults.md explains their words.
//!
//! A [`Plan`] names workloads and faults. `stage.rs` runs it on a cluster of its own, and `inject.rs` has each fault.

mod disks;
mod growth;
mod inject;
mod liveness;
mod outcome;
mod plan;
pub(crate) mod replicas;
mod stage;

pub use outcome::Outcome;
pub use plan::{Fault, Kind, Plan, Role};
pub(crate) use stage::Hit;
use stage::Stage;

/// Runs the [`Plan::new`] of these words, and asserts that all held.
pub async fn survive(workloads: &str, faults: &str) -> Option<Outcome> {
    let plan = Plan::new(workloads, faults).expect("a valid plan");
    plan.survive().await
}
