//! Whether this node can serve, in one place: for `/health`, grpc.health.v1, GetStatus, metrics and gossip.
//!
//! `maintenance/readiness.rs` keeps it up to date.

use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::watch;

use super::Error;

/// Whether this node can serve, and whether it still takes calls.
pub(super) struct Readiness {
    ready: watch::Sender<bool>,
    is_stopping: AtomicBool,
}

impl Readiness {
    pub(super) fn new(is_ready: bool) -> Self {
        Self {
            ready: watch::Sender::new(is_ready),
            is_stopping: AtomicBool::new(false),
        }
    }

    /// Refuses a call once the node is stopping. A node that is merely not ready still serves what it can.
    pub(super) fn check(&self) -> Result<(), Error> {
        if self.is_stopping.load(Ordering::Relaxed) {
            Err(Error::NotReady)
        } else {
            Ok(())
        }
    }

    pub(super) fn is_ready(&self) -> bool {
        *self.ready.borrow()
    }

    pub(super) fn watch(&self) -> watch::Receiver<bool> {
        self.ready.subscribe()
    }

    /// A node that is stopping never becomes ready again.
    pub(super) fn set(&self, serves: bool) {
        self.ready.send_if_modified(|ready| {
            let now = serves && !self.is_stopping.load(Ordering::Relaxed);
            std::mem::replace(ready, now) != now
        });
    }

    pub(super) fn stop(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
        self.ready.send_replace(false);
    }
}
