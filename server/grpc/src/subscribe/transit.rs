//! Records that are still on their way to a member over a slow link. It cannot settle or extend them yet, so that time does not count
//! against it: the stream extends their leases itself.

use std::{collections::VecDeque, time::Duration};

use kelda_admission::Answer;
use kelda_proto::{
    limits::GROUP_REQUEST_ITEMS_MAX,
    v1::{GroupRecords, SettleAction, Settlement},
};
use tokio::time::Instant;

/// Smaller deliveries wait for long only behind larger ones.
const LARGE_BYTES: usize = 8 << 10;
/// A member that takes no piece of its stream for this long does not read, whatever else its connection carries.
const PIECE_WAIT: Duration = Duration::from_secs(60);

/// See the module.
pub(super) struct Transit {
    /// The extensions of the leases that may not have arrived, oldest first.
    leases: VecDeque<Settlement>,
    /// [`Answer::pieces_sent`], and since when it is so or nothing has waited.
    pieces: (usize, Instant),
}

impl Default for Transit {
    fn default() -> Self {
        Self {
            leases: VecDeque::new(),
            pieces: (0, Instant::now()),
        }
    }
}

impl Transit {
    /// Notes a lease that is sent in a delivery of so many bytes.
    pub(super) fn add(&mut self, lease: &GroupRecords, bytes: usize) {
        if bytes < LARGE_BYTES && self.leases.is_empty() {
            return;
        }
        if self.leases.len() == GROUP_REQUEST_ITEMS_MAX {
            self.leases.pop_front();
        }
        self.leases.push_back(Settlement {
            topic: lease.topic.clone(),
            partition: lease.partition,
            lease_id: lease.lease_id,
            action: SettleAction::Extend.into(),
            ..Settlement::default()
        });
    }

    /// The member has named a lease, so it also has all earlier ones.
    pub(super) fn arrived(&mut self, lease_id: u64) {
        while self
            .leases
            .pop_front_if(|it| it.lease_id <= lease_id)
            .is_some()
        {}
    }

    /// The extensions that are due, if the member is receiving slowly. This MUST be called with each heartbeat. `has_queued` says
    /// whether the outbox has messages.
    pub(super) fn look(
        &mut self,
        answer: &Answer,
        has_queued: bool,
        heartbeat: Duration,
    ) -> Option<Vec<Settlement>> {
        let waits = has_queued || answer.is_sending();
        if !waits || self.pieces.0 != answer.pieces_sent() {
            self.pieces = (answer.pieces_sent(), Instant::now());
        }
        if !waits {
            self.leases.clear();
        }
        let is_slow = waits && answer.link().moved_within(heartbeat);
        (is_slow && self.pieces.1.elapsed() < PIECE_WAIT).then(|| self.leases.clone().into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEARTBEAT: Duration = Duration::from_secs(4);

    #[tokio::test(start_paused = true)]
    async fn only_leases_that_wait_behind_a_moving_link_are_extended() {
        let (answer, mut transit) = (Answer::alone(), Transit::default());
        for (lease_id, bytes) in [(1, 100), (2, LARGE_BYTES), (3, 100), (4, 100)] {
            let lease = GroupRecords {
                lease_id,
                ..GroupRecords::default()
            };
            transit.add(&lease, bytes);
        }
        let extended = |transit: &mut Transit, has_queued| {
            let due = transit.look(&answer, has_queued, HEARTBEAT)?;
            Some(Vec::from_iter(due.iter().map(|it| it.lease_id)))
        };
        assert_eq!(extended(&mut transit, true), None, "nothing moves");
        answer.link().note_download();
        assert_eq!(extended(&mut transit, true), Some(vec![2, 3, 4]));
        transit.arrived(3);
        assert_eq!(extended(&mut transit, true), Some(vec![4]));
        tokio::time::advance(PIECE_WAIT).await;
        answer.link().note_download();
        assert_eq!(extended(&mut transit, true), None, "only others read");
        assert_eq!(extended(&mut transit, false), None, "all has gone");
        assert_eq!(extended(&mut transit, true), Some(vec![]));
    }
}
