//! The work that produces with an idempotency key leave to `maintenance/keys.rs`.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
};

use kelda_types::{RaftGroupId, lock::Locked as _};
use tokio::sync::Notify;

use crate::log::Log;

/// Hands chores from the produces to the task that does them.
#[derive(Default)]
pub(crate) struct KeyChores {
    waiting: Mutex<Chores>,
    added: Notify,
}

/// What is to be done.
#[derive(Default)]
pub(crate) struct Chores {
    /// The logs that have too many claims, or expired keys that keep new ones out.
    pub(crate) logs: HashMap<RaftGroupId, Arc<Log>>,
    /// Whether somebody has deleted the topic of claims.
    pub(crate) lacks_topic: bool,
}

impl KeyChores {
    pub(super) fn add(&self, log: &Arc<Log>) {
        let id = log.raft_group.group().id();
        self.waiting.locked().logs.insert(id, Arc::clone(log));
        self.added.notify_one();
    }

    pub(super) fn ask_for_topic(&self) {
        self.waiting.locked().lacks_topic = true;
        self.added.notify_one();
    }

    /// Waits for the next ones.
    pub(crate) async fn take(&self) -> Chores {
        self.added.notified().await;
        std::mem::take(&mut self.waiting.locked())
    }
}
