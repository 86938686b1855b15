//! The transactions of one tenure that have not ended, and the step that each is at.
//!
//! An abort writes nothing: a transaction that the home does not know has ended. So an id must be known here before its first
//! stage is sent, and until its last one is published.

use std::collections::BTreeMap;

use kelda_proto::internal::v1::TransactionId;

/// The steps of a transaction, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Partitions and consumer groups check their shares, and store them unseen.
    Stage,
    /// The home writes the row that commits the transaction.
    Decide,
    /// The partitions give the records their offsets.
    PublishPartitions,
    /// The input is settled last, or the next worker could overtake the outputs.
    PublishGroups,
    /// Nobody needs the row any more.
    DeleteRow,
}

/// The answer to a participant that asks about its stage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The stage may still be published.
    Wait,
    /// The transaction is aborted, or the stage is a late copy of a published one.
    Drop,
}

/// See the module. It keeps a `T` with each transaction.
#[derive(Clone, Debug)]
pub struct Home<T> {
    last: TransactionId,
    running: BTreeMap<TransactionId, (Step, T)>,
}

impl<T> Home<T> {
    /// No other tenure of the partition may ever have this number.
    pub fn new(partition: u32, tenure: u64) -> Self {
        Self {
            last: TransactionId {
                home: partition,
                tenure,
                number: 0,
            },
            running: BTreeMap::new(),
        }
    }

    /// Begins a transaction with a new id.
    pub fn begin(&mut self, value: T) -> TransactionId {
        self.last.number += 1;
        self.adopt(self.last, value);
        self.last
    }

    /// Continues an undecided transaction of an earlier tenure.
    pub fn adopt(&mut self, id: TransactionId, value: T) {
        self.running.entry(id).or_insert((Step::Stage, value));
    }

    /// Continues a transaction whose decision is among the rows.
    pub fn resume(&mut self, id: TransactionId, value: T) {
        self.running.insert(id, (Step::PublishPartitions, value));
    }

    /// The step to do now. `None`: the transaction has ended.
    pub fn step(&self, id: TransactionId) -> Option<Step> {
        self.running.get(&id).map(|(step, _)| *step)
    }

    /// Notes that the current step is done everywhere, and returns the next one. At [`Step::DeleteRow`] the transaction has ended.
    pub fn advance(&mut self, id: TransactionId) -> Option<Step> {
        let (step, _) = self.running.get_mut(&id)?;
        *step = match step {
            Step::Stage => Step::Decide,
            Step::Decide => Step::PublishPartitions,
            Step::PublishPartitions => Step::PublishGroups,
            Step::PublishGroups | Step::DeleteRow => Step::DeleteRow,
        };
        let next = *step;
        self.end_at(id, Step::DeleteRow);
        Some(next)
    }

    /// Aborts a transaction whose decision is not on its way yet. Returns whether it did.
    pub fn abort(&mut self, id: TransactionId) -> bool {
        self.end_at(id, Step::Stage)
    }

    /// Aborts a transaction whose decision was certainly not written.
    pub fn refuse(&mut self, id: TransactionId) {
        self.end_at(id, Step::Decide);
    }

    fn end_at(&mut self, id: TransactionId, step: Step) -> bool {
        self.step(id) == Some(step) && self.running.remove(&id).is_some()
    }

    /// Without its lease, the home may have a successor that knows the transaction.
    pub fn verdict(&self, id: TransactionId, has_lease: bool) -> Verdict {
        if has_lease && id.home == self.last.home && !self.running.contains_key(&id) {
            Verdict::Drop
        } else {
            Verdict::Wait
        }
    }

    /// The value of a transaction that has not ended.
    pub fn get_mut(&mut self, id: TransactionId) -> Option<&mut T> {
        self.running.get_mut(&id).map(|(_, value)| value)
    }

    /// All transactions that have not ended.
    pub fn iter(&self) -> impl Iterator<Item = (TransactionId, Step, &T)> {
        self.running
            .iter()
            .map(|(id, (step, value))| (*id, *step, value))
    }
}

/// An id as users see it.
pub fn format_id(id: TransactionId) -> String {
    format!("{}-{:x}-{}", id.home, id.tenure, id.number)
}

/// Reads the text of [`format_id`].
pub fn parse_id(text: &str) -> Option<TransactionId> {
    let mut parts = text.splitn(3, '-');
    Some(TransactionId {
        home: parts.next()?.parse().ok()?,
        tenure: u64::from_str_radix(parts.next()?, 16).ok()?,
        number: parts.next()?.parse().ok()?,
    })
}
