//! Work that a queue has accepted ends as done, expired, cancelled or a dead letter.

use std::collections::{BTreeMap, BTreeSet};

use super::{Mode, Report, Rule};

/// A record in one queue.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Job {
    pub mode: Mode,
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
}

/// What the broker has confirmed of a [`Job`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Its producer gave it a time to live.
    MayExpire,
    /// Its produce was acknowledged before it was due.
    Scheduled,
    Nacked,
    Acked,
    Expired,
    Cancelled,
    /// The dead-letter topic has it.
    DeadLetter,
}

/// Judges steps, in their order, of records that the logs have deleted by now.
pub fn check_fates(steps: &[(Job, Step)]) -> Report {
    let mut report = Report::default();
    let (mut waiting, mut may_expire) = (BTreeMap::new(), BTreeSet::new());
    for (job, step) in steps {
        match step {
            Step::MayExpire => _ = may_expire.insert(job),
            Step::Scheduled | Step::Nacked => _ = waiting.insert(job, step),
            Step::Expired if !may_expire.contains(job) => {}
            Step::Acked | Step::Expired | Step::Cancelled | Step::DeadLetter => {
                waiting.remove(job);
            }
        }
        report.processed += usize::from(*step == Step::Acked);
    }
    for abandoned in waiting {
        report.add(Rule::Abandoned, abandoned);
    }
    report
}
