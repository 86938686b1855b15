//! The memory of the plans that a node's homes are staging. They may outlive their calls, and so the budgets of those.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
};

use kelda_machine::share;
use kelda_types::lock::Locked as _;
use tokio::sync::{AcquireError, OwnedSemaphorePermit, Semaphore};

/// A permit for each byte. A principal takes one of its own first, so it cannot fill the reserve or the line in front of others.
pub(super) struct Room {
    size: usize,
    all: Arc<Semaphore>,
    by_principal: Mutex<HashMap<String, Arc<Semaphore>>>,
}

/// Given back when it is dropped.
pub(super) struct Taken {
    _own: Option<OwnedSemaphorePermit>,
    _all: OwnedSemaphorePermit,
}

impl Room {
    pub(super) fn new(size: usize) -> Self {
        Self {
            size,
            all: Arc::new(Semaphore::new(size)),
            by_principal: Mutex::default(),
        }
    }

    /// Waits for room. A plan without a principal has no share.
    pub(super) async fn take(&self, principal: &str, bytes: usize) -> Result<Taken, AcquireError> {
        let bytes = bytes.min(share::unreserved(self.size)) as u32;
        Ok(Taken {
            _own: match principal {
                "" => None,
                _ => Some(self.share_of(principal).acquire_many_owned(bytes).await?),
            },
            _all: Arc::clone(&self.all).acquire_many_owned(bytes).await?,
        })
    }

    fn share_of(&self, principal: &str) -> Arc<Semaphore> {
        let mut all = self.by_principal.locked();
        if let Some(found) = all.get(principal) {
            return Arc::clone(found);
        }
        all.retain(|_, it| Arc::strong_count(it) > 1);
        let made = Arc::new(Semaphore::new(share::unreserved(self.size)));
        all.insert(principal.to_owned(), Arc::clone(&made));
        made
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn a_principal_that_waits_for_more_room_holds_up_no_other() {
        let room = Room::new(800);
        let _most = room.take("greedy", 700).await.unwrap();
        let mut more = Box::pin(room.take("greedy", 700));
        assert!((&mut more).now_or_never().is_none());
        assert!(room.take("other", 100).now_or_never().is_some());
    }
}
