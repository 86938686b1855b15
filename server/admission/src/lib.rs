//! Decides which calls a node takes: permits, budgets, quotas, credentials, grants and audit, and the keys of the cluster. Every
//! front end shares this code. The tower layers, one a file, see HTTP requests and gRPC statuses, never a message.
//!
//! Start reading at [`stacks`], which says which layers there are, in what order and why. Errors that a layer makes
//! come from [`reply`], like those of the services.

mod answer;
pub mod audit;
pub mod auth;
mod bucket;
mod client;
mod deadline;
mod foreign_errors;
pub mod front_end;
mod guarded;
mod keys;
mod methods;
mod observe;
mod peer_caps;
mod peer_identity;
mod pool;
mod quota;
mod receive;
pub mod reply;
mod shed;
mod slow_link;
pub mod stacks;

pub use answer::{Answer, Room, is_unread};
pub use client::{Client, Held, LateClient, TURNS_MAX, Turn};
pub use deadline::{Deadline, DeadlineConfig};
pub use foreign_errors::{from_decoder, too_large, undecodable};
pub use keys::{KeyedStream, Keys, LoadedKey, PROBE, Plain, PlainGuard};
pub use methods::{Method, Methods};
pub use peer_caps::{Cap, Caps, PeerRates};
pub use peer_identity::{
    AGE_HEADER, BEGAN_HEADER, CLUSTER_HEADER, Caller, FIRST_RELEASE, FROM_HEADER, JOIN, Known,
    PROOF_HEADER, PeerIdentity, REMOVED, START_HEADER, SUPERSEDED, TO_HEADER, said,
};
pub use pool::{Full, Kind, Pool, Taken};
pub use quota::{Exceeded, FromRoute, Limiter, Usage};
pub use receive::{Arriving, PUBLIC_BYTES_MAX, ReceiveBody, Received};
pub use shed::{ShedConfig, WatchPermits};
pub use slow_link::SlowLink;
