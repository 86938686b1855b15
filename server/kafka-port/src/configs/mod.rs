//! The settings of topics under Kafka's names. `mapped.rs` has those that take effect, and `ignored.rs` the others.

mod alter;
mod describe;
mod edit;
mod ignored;
mod mapped;
#[cfg(test)]
mod tests;

pub(crate) use alter::{alter_configs, incremental_alter_configs};
pub(crate) use describe::{check_listed, describe_configs, listed, of_topic};
pub(crate) use edit::{Edit, audited, edited};
pub(crate) use mapped::only_compacts;

// The types of resources.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
