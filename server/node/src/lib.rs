//! The Kelda broker as a library: `config` has the settings of a node, and `node` starts and stops it. Start reading at `node`.
//!
//! The other modules are the crates beside this one in `server/`, under the paths that programs know.

pub mod config;
pub mod middleware;
pub mod node;

pub use config::{TierSettings, TierStore};
pub use kelda_broker as broker;
pub use kelda_consensus as consensus;
pub use kelda_consensus::peers;
pub use kelda_gossip as membership;
pub use kelda_grpc as rpc;
pub use kelda_machine as machine;
pub use kelda_storage as storage;
pub use kelda_telemetry as telemetry;
pub use kelda_types as types;
