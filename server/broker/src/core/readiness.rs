//! Whether this node can serve, in one place: for `/health`, grpc.health.v1, GetStatus, metrics and gossip.
//!
//! `maintenance/readiness.rs` keeps it up to date. `/health/ready` also needs the count of `maintenance/catch_up/`.

use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::watch;

use super::Error;

/// Whether this node can serve, and whether it still takes calls.
pub(super) struct Readiness {
    ready: watch::Sender<bool>,
    catching_up: watch::Sender<Option<usize>>,
    is_stopping: AtomicBool,
}

impl Readiness {
    pub(super) fn new(is_ready: bool) -> Self {
        Self {
            ready: watch::Sender::new(is_ready),
            catching_up: watch::Sender::new(None),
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

    pub(super) fn catching_up(&self) -> watch::Receiver<Option<usize>> {
        self.catching_up.subscribe()
    }

    pub(super) fn set_catching_up(&self, replicas: usize) {
        self.catching_up.send_replace(Some(replicas));
    }

    /// A node that is stopping never becomes ready again.
    pub(super) fn set(&self, serves: bool) {
        if !serves {
            self.catching_up.send_replace(None);
        }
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
