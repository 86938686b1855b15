//! Checks what the members of one consumer group saw against the log of its topic. [`Rule`] says each promise exactly.
//!
//! What a history must fulfil to be judged:
//! - An entry is written after a message is received, and before one is sent. A member may be late with it, so deliveries to
//!   different members are ordered by epoch or lease id.
//! - Members ack or commit all that they process, and repeat that until it is answered. They nack nothing.
//! - Only a member that is [`Event::Struck`] has a reason to lose its session or a lease.
//! - At its end, the coordinator says that the consumer group is done with all records of the log.
//!
//! Runs with nacks, retention and resets have a simpler history, which [`check_fates`] judges.

mod facts;
mod fates;
mod history;
mod order;
mod owners;
mod records;

pub use fates::{Job, Step, check_fates};
pub use history::{Answer, Entry, Event, Log, Mode, Ticket};

use facts::Facts;

/// What a consumer group must never do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rule {
    /// No member has both processed a record and sent an ack or commit for it that may have been taken.
    Lost,
    /// A record was delivered with another value than the log has.
    Altered,
    /// A record was delivered again, though its ack or commit was confirmed: in the mode LOG, before the stream began or in
    /// an earlier epoch. No fault excuses that.
    Redelivered,
    /// A record was processed again. That is allowed only under a later grant, and only if the member before was struck
    /// between the delivery and the answer to its ack or commit. The death of a node excuses nothing: members resume.
    Duplicate,
    /// An ack or commit was taken that was sent after a later grant of its record or partition was seen.
    StaleTaken,
    /// LOG: an assignment has an offset that no owner has committed in its epoch.
    StrayOffset,
    /// Two members had a partition in one epoch, or one lease.
    TwoOwners,
    /// LOG: a member got a record of a partition that it does not own in that epoch.
    Unowned,
    /// LOG: the records of a stream do not follow each other from the offset of the assignment on.
    PartitionOrder,
    /// QUEUE_BY_KEY: a record was delivered before the ack of an earlier one of its key was sent.
    KeyOrder,
    /// A stream ended with an error that tells the member to stop.
    FinalError,
    /// A record was scheduled or nacked, and has not ended as done, expired, cancelled or a dead letter since.
    Abandoned,
}

/// What the checker found.
#[derive(Debug, Default)]
pub struct Report {
    /// Each with the entries that show it.
    pub violations: Vec<(Rule, String)>,
    /// How many times a record was processed.
    pub processed: usize,
    /// Those of them that were allowed duplicates.
    pub duplicates: usize,
    /// Acks and commits that were refused.
    pub refused: usize,
}

impl Report {
    fn add(&mut self, rule: Rule, evidence: impl std::fmt::Debug) {
        self.violations.push((rule, format!("{evidence:?}")));
    }
}

/// Judges the consumer groups of these modes, which have read one topic.
pub fn check(modes: &[Mode], entries: &[Entry], log: &Log) -> Report {
    let mut report = Report::default();
    for mode in modes {
        let facts = Facts::of(*mode, entries);
        records::losses(&facts, log, &mut report);
        records::repeats(&facts, &mut report);
        owners::single(&facts, &mut report);
        owners::fenced(&facts, &mut report);
        match mode {
            Mode::Log => order::of_partitions(&facts, &mut report),
            Mode::Queue => {}
            Mode::QueueByKey => order::of_keys(&facts, &mut report),
        }
        for entry in &facts.entries {
            match entry.event {
                Event::Disconnected { is_final: true, .. } => report.add(Rule::FinalError, entry),
                Event::Answered(_, Answer::Refused) => report.refused += 1,
                _ => {}
            }
        }
    }
    report.violations.sort_by_key(|(rule, _)| *rule);
    report
}
