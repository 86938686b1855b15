//! How current this node's tokens and grants are. Calls ask for it, so an idle node needs no timer.

use std::{
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicI64, Ordering::Relaxed},
    },
    time::Duration,
};

use futures::future::BoxFuture;
use kelda_machine::access::Access;

/// For so many milliseconds, calls share the finding that the grants are fresh. It is far shorter than an absence.
const FRESH_MS: u64 = 100;

/// The catalog, which a layer may not import.
pub trait AccessSource: Send + Sync {
    /// The tokens and grants that this node has applied.
    fn access(&self) -> Access;
    /// How current they are.
    fn freshness(&self) -> Freshness;
    /// Waits a moment until this node has all changes that were acknowledged before. Returns whether it has.
    fn catch_up(&self) -> BoxFuture<'_, bool>;
}

/// See the module.
#[derive(Clone, Copy, Debug, Default)]
pub struct Freshness {
    /// Time since they were known to be current: zero while the catalog's leader is heard. If they never were, since the start.
    pub age: Duration,
    /// Whether a leader has confirmed them since the start.
    pub was_confirmed: bool,
    /// Whether the node is just back from an absence, and still asks the leader what it has missed.
    pub is_returning: bool,
}

/// What follows for calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    Fresh,
    /// New calls wait for the catch-up.
    Returning,
    /// Only the bootstrap administrator is served.
    Stale,
}

/// The source, once the broker has started, with the limit on its age.
pub(super) struct Source {
    pub(super) follower: OnceLock<Weak<dyn AccessSource>>,
    stale_timeout: Duration,
    /// By the wall clock, which calls read anyway, and which runs while the machine is suspended.
    fresh_at_ms: AtomicI64,
}

impl Source {
    pub(super) fn new(stale_timeout: Duration) -> Self {
        Self {
            follower: OnceLock::new(),
            stale_timeout,
            fresh_at_ms: AtomicI64::new(i64::MIN),
        }
    }

    pub(super) fn get(&self) -> Option<Arc<dyn AccessSource>> {
        self.follower.get()?.upgrade()
    }

    pub(super) fn freshness(&self) -> Freshness {
        self.get().map(|it| it.freshness()).unwrap_or_default()
    }

    pub(super) fn standing(&self, now_ms: i64) -> Standing {
        if now_ms.abs_diff(self.fresh_at_ms.load(Relaxed)) < FRESH_MS {
            return Standing::Fresh;
        }
        let freshness = self.freshness();
        let is_old = !freshness.was_confirmed || freshness.age >= self.stale_timeout;
        if is_old && !self.stale_timeout.is_zero() {
            Standing::Stale
        } else if freshness.is_returning {
            Standing::Returning
        } else {
            self.fresh_at_ms.store(now_ms, Relaxed);
            Standing::Fresh
        }
    }
}
