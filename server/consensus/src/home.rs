//! What the groups of a node share, for whoever opens them, founds them or gives them leaders.

use std::sync::Arc;

use tokio::sync::{Notify, Semaphore, watch};

use super::{inbox::Inbox, network::InFlight, session_memory::SessionMemory};
use crate::peers::Peers;

/// See the module.
#[derive(Clone)]
pub(super) struct Home {
    pub(super) peers: Peers,
    pub(super) inbox: Inbox,
    /// Counts the groups that have ended by themselves.
    pub(super) ends: watch::Sender<u64>,
    /// Counts the members that were left out though they are to be there.
    pub(super) missing: watch::Sender<u64>,
    /// Tells that the leader or the members of a group may have changed.
    pub(super) changes: watch::Sender<()>,
    /// Tells that a replica without stages has got one.
    pub(super) stage_begun: Arc<Notify>,
    pub(super) in_flight: InFlight,
    pub(super) sessions: Arc<SessionMemory>,
    /// A budget of its own, so that idempotency keys never push sessions out.
    pub(super) keys: Arc<SessionMemory>,
    /// Permits for groups that this node founds.
    pub(super) founding: Arc<Semaphore>,
}
