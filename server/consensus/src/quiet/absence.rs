//! Notices that this node was away: stopped, frozen, or cut off from all others. An operator may have forced its partitions to go
//! on without it meanwhile, so it acknowledges no write until it has carried out the current catalog, or has found that
//! none can be had (ADR 0040).

use std::{
    sync::{
        Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use kelda_telemetry::clock;
use kelda_types::lock::Locked as _;
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

use crate::{Groups, timing::OUT_OF_TOUCH};

/// How long a write waits for the catalog: longer than it takes to find that most of its voters are silent.
const CATCH_UP_PATIENCE: Duration = Duration::from_secs(4);

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Absences {
    ran: LastTime,
    /// The cluster has no other node, so nobody can go on without this one.
    is_alone: AtomicBool,
    heard: LastTime,
    counts: watch::Sender<Counts>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Counts {
    /// 0 while nobody would catch up. The start is the first one.
    absences: u64,
    caught_up: u64,
    /// The last absence that [`Absences::note_removal`] has counted.
    removal: u64,
    /// When the last absence began, or an earlier one that was not caught up with by then.
    left: Option<Instant>,
}

#[derive(Debug, Default)]
struct LastTime(Mutex<Option<Instant>>);

impl Absences {
    /// This process runs. The pulse calls it, so that an idle node is not taken for a frozen one.
    pub(crate) fn note_running(&self) {
        if !self.is_alone.load(Ordering::SeqCst) {
            self.note(&self.ran);
        }
    }

    /// The only node of a cluster has no pulse, and its pauses are no absences.
    pub(crate) fn set_alone(&self, is_alone: bool) {
        self.is_alone.store(is_alone, Ordering::SeqCst);
        if is_alone {
            self.ran.0.locked().take();
        }
    }

    /// Some other node has said something.
    pub(crate) fn note_contact(&self) {
        self.note(&self.heard);
    }

    /// Another node says that this one was removed. Only a current catalog can disprove that.
    pub(crate) fn note_removal(&self) {
        self.counts.send_modify(|it| {
            it.absences += u64::from(it.absences > 0);
            it.removal = it.absences;
        });
    }

    fn note(&self, last: &LastTime) {
        // Held until the absence is counted, or another thread could miss both the pause and the count.
        let mut last = last.0.locked();
        let now = Instant::now() + clock::suspended();
        if let Some(left) = last.replace(now).filter(|it| now - *it >= OUT_OF_TOUCH) {
            self.counts.send_modify(|it| {
                let earlier = it.left.filter(|_| it.absences > it.caught_up);
                it.left = Some(earlier.map_or(left, |earlier| earlier.min(left)));
                it.absences += u64::from(it.absences > 0);
            });
        }
    }

    /// Whether this node has caught up since it was last away. It waits a moment for that.
    pub(crate) async fn has_caught_up(&self) -> bool {
        // After a freeze, a write may run before the pulse does.
        self.note_running();
        let is_done = |it: &Counts| it.caught_up == it.absences;
        if is_done(&self.counts.borrow()) {
            return true;
        }
        let mut counts = self.counts.subscribe();
        // Boxed, so that it does not make every write larger.
        Box::pin(timeout(CATCH_UP_PATIENCE, counts.wait_for(is_done)))
            .await
            .is_ok()
    }
}

impl Groups {
    /// From now on, writes to partitions wait after each absence until [`Groups::end_absence`]. The start counts as one.
    pub fn count_absences(&self) {
        self.absence_counts().send_modify(|it| it.absences += 1);
    }

    /// Waits until this node is back from an absence, and returns its number.
    pub async fn next_absence(&self) -> u64 {
        let mut counts = self.absence_counts().subscribe();
        let next = counts.wait_for(|it| it.absences > it.caught_up).await;
        next.expect("`self` has the sender").absences
    }

    /// The number of absences, with a freeze that ends this moment, and how long ago the node last left.
    pub fn absences(&self) -> (u64, Duration) {
        self.home.inbox.signs().absences.note_running();
        let counts = *self.absence_counts().borrow();
        let left = counts
            .left
            .map(|it| Instant::now() + clock::suspended() - it);
        (counts.absences, left.unwrap_or_default())
    }

    /// Waits until there were more absences than `count`.
    pub async fn absence_after(&self, count: u64) {
        let mut counts = self.absence_counts().subscribe();
        // It cannot fail: `self` has the sender.
        let _ = counts.wait_for(|it| it.absences > count).await;
    }

    /// Whether another node has called this one removed since it last caught up.
    pub fn seems_removed(&self) -> bool {
        let counts = self.absence_counts().borrow();
        counts.removal > counts.caught_up
    }

    /// Writes need not wait for the catalog any longer after this absence.
    pub fn end_absence(&self, number: u64) {
        self.absence_counts()
            .send_modify(|it| it.caught_up = number);
    }

    fn absence_counts(&self) -> &watch::Sender<Counts> {
        &self.home.inbox.signs().absences.counts
    }
}

#[cfg(test)]
mod tests {
    use kelda_types::NodeId;
    use tokio::time::sleep;

    use super::*;
    use crate::quiet::signs::Signs;

    #[tokio::test(start_paused = true)]
    async fn a_node_that_was_alone_must_catch_up_once_it_hears_another() {
        let signs = Signs::default();
        signs.absences.counts.send_replace(Counts {
            absences: 1,
            caught_up: 1,
            removal: 0,
            left: None,
        });
        signs.hear(NodeId(2));
        for _ in 0..3 {
            sleep(OUT_OF_TOUCH / 2).await;
            assert!(signs.absences.has_caught_up().await);
        }
        signs.hear(NodeId(2));
        assert!(!signs.absences.has_caught_up().await);
    }

    #[tokio::test(start_paused = true)]
    async fn a_pause_is_an_absence_only_in_a_cluster_with_other_nodes() {
        let absences = Absences::default();
        absences.counts.send_modify(|it| {
            (it.absences, it.caught_up) = (1, 1);
        });
        absences.note_running();
        absences.set_alone(true);
        for is_alone in [true, false] {
            sleep(OUT_OF_TOUCH * 2).await;
            absences.set_alone(is_alone);
            assert!(absences.has_caught_up().await);
        }
        sleep(OUT_OF_TOUCH * 2).await;
        assert!(!absences.has_caught_up().await);
    }
}
