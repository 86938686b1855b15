//! Timeouts that several parts of the broker rely on.

use std::time::Duration;

/// Longest wait for a leader's response, and longest time that a batch takes to reach a leader.
pub(super) const ROUTE_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause between two attempts to find a leader.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Longest wait for this node to learn of a topic that a client already knows.
pub(super) const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);
