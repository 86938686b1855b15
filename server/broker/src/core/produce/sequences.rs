//! Sessions whose sequences count records, as those of Kafka's producers do.

use kelda_machine::partition::{Rejection, record_sequences::distance};
use kelda_proto::internal::v1::SessionStamp;

use crate::{Error, SequenceFault};

/// The place of a batch in such a session.
#[derive(Clone, Copy, Debug)]
pub struct RecordSession {
    /// The number that names the session.
    pub producer_id: u64,
    /// A higher one fences the lower ones, and begins at sequence 0.
    pub epoch: u16,
    /// Sequence of the first record, below 2^31.
    pub sequence: u32,
    /// Whether the producer is known to wait for no earlier batch. Then a partition that has forgotten it takes any sequence.
    pub is_oldest: bool,
}

impl RecordSession {
    /// Whether the batch begins after another sequence of its epoch.
    pub fn is_after(&self, sequence: u32) -> bool {
        distance(sequence.into(), self.sequence.into()) > 0
    }
}

/// `None` unless the session counts records, and the rejection is about its sequence.
pub(super) fn explain(stamp: &SessionStamp, rejection: Rejection) -> Option<Error> {
    stamp.records?;
    let (fault, cause) = match rejection {
        Rejection::SequenceOutOfOrder { expected_sequence } => (
            SequenceFault::OutOfOrder,
            format!("{expected_sequence} is next: send that first, or raise the epoch"),
        ),
        Rejection::DuplicateForgotten { last_sequence } => (
            SequenceFault::Stored,
            format!("its records are stored already: continue after {last_sequence}"),
        ),
        Rejection::UnknownSession => (
            SequenceFault::UnknownSession,
            "the partition does not know it: retry from the oldest unacknowledged batch".to_owned(),
        ),
        _ => return None,
    };
    let SessionStamp { id, sequence, .. } = stamp;
    let message = format!("session {id} sent sequence {sequence}, but {cause}");
    Some(Error::RecordSequence { fault, message })
}
