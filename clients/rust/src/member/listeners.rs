//! The callbacks of a member, and its default log.

use std::collections::HashMap;
use std::mem;

use kelda_proto::v1::AssignedPartition;

use super::Notice;
use super::session::{Change, Session};
use crate::log::{self, Limiter};

type PartitionListener = Box<dyn FnMut(&[AssignedPartition]) + Send>;

pub(super) struct Listeners {
    pub(super) notice: Box<dyn FnMut(Notice) + Send>,
    pub(super) assign: PartitionListener,
    pub(super) revoke: PartitionListener,
}

impl Listeners {
    pub(super) fn new(group: &str) -> Self {
        Listeners {
            notice: Box::new(logger(group.to_owned())),
            assign: Box::new(|_| {}),
            revoke: Box::new(|_| {}),
        }
    }

    /// Passes on all that has happened since the last call.
    pub(super) fn tell(&mut self, session: &mut Session) {
        session.notices().for_each(&mut self.notice);
        for change in session.changes() {
            match change {
                Change::Assigned(partitions) => (self.assign)(&partitions),
                Change::Revoked(partitions) => (self.revoke)(&partitions),
            }
        }
    }
}

fn logger(group: String) -> impl FnMut(Notice) + Send {
    // One for each kind, so that failing handlers cannot hide a gap, nor a harmless throttle a stall.
    let mut limiters = HashMap::<_, Limiter>::new();
    move |notice| {
        let (reason, stall) = match &notice {
            // It comes only once, so no limit may drop it.
            Notice::Overridden { .. } => return log::warn(&notice.to_string()),
            // These come seldom, and each names another mistake.
            Notice::MissingTopic { .. } | Notice::UnmatchedPrefix { .. } => {
                return log::warn(&format!("consumer group {group}: {notice}"));
            }
            // The link logs an outage while it lasts, and its end.
            Notice::Joined { .. } | Notice::Disconnected(_) => return,
            Notice::Throttled(throttle) => (throttle.reason, throttle.stall),
            _ => (0, 0),
        };
        let state = if stall == 0 { "" } else { " is stalled" };
        let kind = (mem::discriminant(&notice), reason, stall);
        let limiter = limiters.entry(kind).or_default();
        limiter.warn(format!("consumer group {group}{state}: {notice}"));
    }
}
