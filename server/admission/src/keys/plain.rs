//! When `--peer-tls optional` admits callers without a key: only while this node is connected to a member that has none.
//!
//! The node learns that from its own calls, never from a caller. So a cluster that had a key stays closed while it moves to TLS, and
//! one that had none closes when its last node gets the key. The exception is a new node, see [`Plain::Joining`].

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

    /// Waits until `--peer-tls optional` has stopped admitting callers without a key; in other modes, for ever.
    pub async fn closed_to_keyless(&self) {
        if self.tls != Mode::Optional {
            return std::future::pending().await;
        }
        let admits = |reasons: &Vec<Plain>| reasons.iter().any(|it| *it != Plain::WithKey);
        let mut reasons = self.watch_plain();
        loop {
            // It does not fail, since `self` has a sender.
            let _ = reasons.wait_for(|it| !admits(it)).await;
            // This node may only be connecting to the member again.
            if timeout(CALL_BACK_WAIT, reasons.wait_for(admits))
                .await
                .is_err()
            {
                return;
            }
        }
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

#[cfg(test)]
mod tests {
    use kelda_tls::peer::Key;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn calls_without_a_key_end_when_the_last_member_has_one() {
        for tls in [Mode::Off, Mode::Optional] {
            let keys = Keys::new(&[Key([1; 32])], tls);
            let closed = || timeout(CALL_BACK_WAIT * 2, keys.closed_to_keyless());
            let member = keys.expect_plain(Plain::WithoutKey);
            assert!(closed().await.is_err());
            drop(member);
            assert_eq!(closed().await.is_ok(), tls == Mode::Optional);
        }
    }
}
