//! Tables on real nodes that fail. docs/internals/testing.md explains the checker and the planted faults.

mod admin;
mod calls;
mod history;
mod linearizable;
mod reports;
mod rolling;
mod workload;
