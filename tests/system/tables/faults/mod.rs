//! Tables on real nodes that fail. docs/internals/faults.md explains the checker and the planted faults.

mod linearizable;
mod reports;
mod rolling;
