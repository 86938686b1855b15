//! The tower layers of all crates under one path.

pub use kelda_admission::*;
pub use kelda_gossip::layers::{Event, Unheard, Validate};
pub use kelda_grpc::{BrowserConfig, Protocol};

/// Every stack of layers.
pub mod stacks {
    pub use kelda_admission::stacks::*;
    pub use kelda_gossip::layers::{Gossip, gossip};
    pub use kelda_grpc::cors;
}
