//! When `--peer-tls optional` admits callers without a key: only while this node is connected to a member that has none.
//!
//! The node learns that from its own calls, never from a caller. So a cluster that had a key stays closed while it moves to TLS, and
//! one that had none closes when its last node gets the key.

use std::time::Duration;

use kelda_tls::Mode;
use tokio::{sync::watch, time::timeout};

use super::Keys;

/// How long a plain caller waits for this node to call it. Longer than the pause of a lane and a pulse together.
const CALL_BACK_WAIT: Duration = Duration::from_secs(2);

/// A reason to expect plain connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Plain {
    /// A member has a key, but no TLS.
    WithKey,
    /// A member has no key.
    WithoutKey,
    /// This node has just joined. It cannot call the members until one of them has sent it the catalog.
    Joining,
}

/// Its reason holds until it is dropped.
pub struct PlainGuard {
    reason: Plain,
    reasons: watch::Sender<Vec<Plain>>,
}

impl Keys {
    /// Notes a reason. It has an effect only with `--peer-tls optional`.
    pub fn expect_plain(&self, reason: Plain) -> PlainGuard {
        self.plain.send_modify(|reasons| reasons.push(reason));
        let reasons = self.plain.clone();
        PlainGuard { reason, reasons }
    }

    /// Whether this node does without its key in gossip and on plain connections, since a member has none.
    pub fn has_keyless_member(&self) -> bool {
        self.expects(Plain::WithoutKey)
    }

    /// Number of this node's connections that have fallen back to plain.
    pub fn plain_connections(&self) -> usize {
        let reasons = self.plain.borrow();
        reasons.iter().filter(|it| **it != Plain::Joining).count()
    }

    /// Changes whenever [`Keys::has_keyless_member`] may have.
    pub fn watch_plain(&self) -> watch::Receiver<Vec<Plain>> {
        self.plain.subscribe()
    }

    /// Holds a plain connection back for a moment: after a restart, a member may call before this node has called it.
    pub async fn wait_for_plain_member(&self) {
        let mut reasons = self.watch_plain();
        // Either way, each call is checked.
        let _ = timeout(CALL_BACK_WAIT, reasons.wait_for(|it| !it.is_empty())).await;
    }

    pub(super) fn expects(&self, reason: Plain) -> bool {
        self.tls == Mode::Optional && self.plain.borrow().contains(&reason)
    }
}

impl Drop for PlainGuard {
    fn drop(&mut self) {
        self.reasons.send_modify(|reasons| {
            if let Some(at) = reasons.iter().position(|it| *it == self.reason) {
                reasons.swap_remove(at);
            }
        });
    }
}
