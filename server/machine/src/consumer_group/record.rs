//! An unsettled record of a queue. `queue.rs` draws its states.

use kelda_proto::v1::RedeliveryCause;

use super::{ClockDoubt, Death};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Record {
    pub(super) state: State,
    /// Hash of its key. Two keys with the same hash are only more ordered than they need to be.
    pub(super) key: Option<u64>,
    pub(super) size_bytes: u32,
    pub(super) attempts: u32,
    /// By the wall clock.
    pub(super) due_ms: i64,
    /// 0: none.
    pub(super) ttl_ms: i64,
    /// Boxed, as most records have none.
    pub(super) past: Option<Box<Past>>,
}

/// What a record that has waited or come back carries along.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Past {
    pub(super) cause: RedeliveryCause,
    /// The holder that failed it last.
    pub(super) failed_by: u64,
    /// Whether it has failed together with others, and so is delivered alone.
    pub(super) is_suspect: bool,
    /// When its last wait ends, by the wall clock.
    pub(super) waited_until_ms: Option<i64>,
    /// Offset of the dead letter that has its bytes.
    pub(super) letter: Option<i64>,
}

/// The ready records of one class may go to the same members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Class {
    pub(super) is_suspect: bool,
    /// `None` if no delivery has failed.
    pub(super) failed_by: Option<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum State {
    #[default]
    Scheduled,
    Blocked,
    Ready,
    Leased {
        lease: Lease,
        until_ms: i64,
    },
    Delayed {
        until_ms: i64,
    },
    Dead(Box<Death>),
    /// Before the queue came to it.
    Cancelled,
    /// It had waited, and a reset has moved the queue back before it. Retention must still spare it.
    Unread,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Lease {
    /// The epoch in which its member joined; 0: it has no member.
    pub(super) holder: u64,
    pub(super) id: u64,
}

impl Record {
    pub(super) fn past(&self) -> Past {
        self.past.as_deref().copied().unwrap_or_default()
    }

    pub(super) fn past_mut(&mut self) -> &mut Past {
        self.past.get_or_insert_default()
    }

    /// When its last wait ends. `None`: the queue has not made it wait.
    pub(super) fn waited_until_ms(&self) -> Option<i64> {
        let scheduled = (self.state == State::Scheduled).then_some(self.due_ms);
        scheduled.or(self.past().waited_until_ms)
    }

    /// Whether it is scheduled, or waits for a retry.
    pub(super) fn is_waiting(&self) -> bool {
        matches!(self.state, State::Scheduled | State::Delayed { .. })
            || (self.state == State::Ready && self.attempts > 0)
    }

    pub(super) fn has_expired(&self, wall_ms: i64, doubt: ClockDoubt) -> bool {
        // A record from after a jump has its time from the clock that has jumped.
        let now_ms = match self.due_ms < doubt.believed_ms {
            true => doubt.believed_ms.min(wall_ms),
            false => wall_ms,
        };
        self.ttl_ms > 0
            && self.due_ms.saturating_add(self.ttl_ms) <= now_ms.saturating_sub(doubt.lead_ms)
    }

    /// Whether its bytes may still be read from its partition.
    pub(super) fn needs_log(&self) -> bool {
        self.state != State::Cancelled && self.past().letter.is_none()
    }

    pub(super) fn class(&self) -> Class {
        let past = self.past();
        Class {
            is_suspect: past.is_suspect,
            failed_by: (self.attempts > 0).then_some(past.failed_by),
        }
    }
}
