//! Whether this node is in touch: how lately it has heard of a node, and of a group's leader. What it knows of a group is as
//! old as that.

use std::time::Duration;

use futures::future::pending;
use kelda_types::NodeId;
use openraft::async_runtime::WatchReceiver;
use tokio::time::{Instant, sleep_until};

use super::signs::Signs;
use crate::{
    Group, Groups,
    timing::{DEAD_AFTER, OUT_OF_TOUCH},
};

impl Signs {
    fn silence(&self, node: NodeId) -> Duration {
        self.silent_since(node).elapsed()
    }

    /// Waits until a node has been silent for three seconds. Costs nothing while it is heard.
    async fn lose(&self, node: NodeId) {
        let mut silent = self.silent();
        loop {
            let is_silent = silent.borrow_and_update().contains(&node);
            let lost_at = self.silent_since(node) + OUT_OF_TOUCH;
            if is_silent && Instant::now() >= lost_at {
                return;
            }
            // Both only watch.
            tokio::select! {
                changed = silent.changed() => if changed.is_err() {
                    return pending().await;
                },
                () = sleep_until(lost_at), if is_silent => {}
            }
        }
    }
}

impl Groups {
    /// Whether another node has been silent for so long that nothing is waited for.
    pub fn is_lost(&self, node: NodeId) -> bool {
        node != self.node() && self.home.inbox.signs().silence(node) >= OUT_OF_TOUCH
    }

    /// Whether another node was heard of at all since this one has started.
    pub fn was_heard(&self, node: NodeId) -> bool {
        self.home.inbox.signs().was_heard(node)
    }

    /// How long ago another node was heard of.
    pub fn silence(&self, node: NodeId) -> Duration {
        self.home.inbox.signs().silence(node)
    }

    /// Waits until another node has been silent for so long that nothing is waited for.
    pub async fn lose(&self, node: NodeId) {
        self.home.inbox.signs().lose(node).await;
    }
}

impl Group {
    /// How old at most is what this node knows of the group: the time since its leader was heard of, or, if this node leads
    /// it, a quorum.
    pub fn age(&self) -> Duration {
        match self.leader() {
            Some(leader) if leader != self.seat.node() => self.inbox.signs().silence(leader),
            Some(_) => self.quorum_silence(),
            // The last one may have committed something since it was heard of.
            None => self.quorum_silence().max(DEAD_AFTER),
        }
    }

    /// How long ago a quorum was heard of.
    pub fn quorum_silence(&self) -> Duration {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let configs = metrics.membership_config.membership().get_joint_config();
        let silence = |node: &NodeId| match *node {
            node if node == metrics.id => Duration::ZERO,
            node => self.inbox.signs().silence(node),
        };
        let quorum_silence = configs.iter().filter_map(|voters| {
            let mut silences: Vec<_> = voters.iter().map(silence).collect();
            silences.sort_unstable();
            silences.get(voters.len() / 2).copied()
        });
        quorum_silence.max().unwrap_or_default()
    }

    /// Waits until no leader has been in touch for three seconds. Costs nothing while one is.
    pub async fn lose_leader(&self) {
        let mut silent = self.inbox.signs().silent();
        let mut leaderless = None;
        loop {
            silent.borrow_and_update();
            let (now, leader) = (Instant::now(), self.leader());
            let since = if leader.is_none() {
                Some(*leaderless.get_or_insert(now))
            } else {
                leaderless = None;
                let age = self.age();
                (age >= DEAD_AFTER).then(|| now.checked_sub(age).unwrap_or(now))
            };
            let lost_at = since.map_or(now, |since| since + OUT_OF_TOUCH);
            if since.is_some() && now >= lost_at {
                return;
            }
            // All only watch.
            tokio::select! {
                () = self.leader_changed(leader) => {}
                changed = silent.changed() => if changed.is_err() {
                    return pending().await;
                },
                () = sleep_until(lost_at), if since.is_some() => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use tokio::time::timeout;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_node_is_lost_after_a_long_silence_only() {
        let (signs, node) = (Signs::default(), NodeId(2));
        let started = Instant::now();
        signs.hear(node);
        let short = timeout(OUT_OF_TOUCH * 10, signs.lose(node)).await;
        assert!(short.is_err(), "the pulse has not found it silent");

        signs.hear(node);
        let heard = Instant::now();
        let looking = async {
            tokio::time::sleep(DEAD_AFTER).await;
            signs.set_silent(&BTreeSet::from([node]));
            tokio::time::sleep(DEAD_AFTER).await;
            // It was only slow.
            signs.hear(node);
            signs.set_silent(&BTreeSet::new());
            tokio::time::sleep(DEAD_AFTER).await;
            signs.set_silent(&BTreeSet::from([node]));
        };
        tokio::join!(signs.lose(node), looking);
        assert!(heard.elapsed() >= DEAD_AFTER * 2 + OUT_OF_TOUCH);
        assert!(started.elapsed() < OUT_OF_TOUCH * 20);
    }
}
