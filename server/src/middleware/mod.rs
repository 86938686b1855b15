//! Tower layers, one a file. Those around the RPC services see HTTP requests and gRPC statuses, never a message;
//! those around gossip see events that come in.
//!
//! Start reading at [`stacks`], which says which layers there are, in what order and why. Errors that a layer makes
//! come from [`reply`], like those of the services.

mod answer;
pub mod audit;
#[cfg(feature = "node")]
pub mod auth;
mod browsers;
mod bucket;
mod deadline;
mod events;
mod foreign_errors;
mod guarded;
mod keys;
mod methods;
mod observe;
mod observe_events;
mod peer_caps;
mod peer_identity;
mod pool;
mod protocol;
#[cfg(feature = "node")]
mod quota;
mod receive;
pub mod reply;
mod shed;
mod shed_events;
#[cfg(feature = "node")]
pub mod stacks;
mod validate;

pub use answer::{Answer, Room, is_unread};
pub use browsers::BrowserConfig;
pub use deadline::{Deadline, DeadlineConfig};
pub use events::{Event, Unheard, Validate};
pub use foreign_errors::{from_decoder, too_large, undecodable};
pub use keys::{KeyedStream, Keys, LoadedKey, PROBE, Plain, PlainGuard};
pub use methods::{Method, Methods};
pub use peer_caps::{Cap, Caps, PeerRates};
pub use peer_identity::{
    AGE_HEADER, BEGAN_HEADER, CLUSTER_HEADER, Caller, FIRST_RELEASE, FROM_HEADER, JOIN, Known,
    PROOF_HEADER, PeerIdentity, REMOVED, START_HEADER, SUPERSEDED, TO_HEADER, said,
};
pub use pool::{Client, Full, Held, Kind, Pool, TURNS_MAX, Taken, Turn};
pub use protocol::Protocol;
#[cfg(feature = "node")]
pub use quota::{Exceeded, FromRoute, Limiter, Usage};
pub use receive::{ReceiveBody, Received};
pub use shed::ShedConfig;
