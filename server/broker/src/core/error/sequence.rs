//! The refusals of sessions whose sequences count records.

use kelda_proto::v1::ErrorReason;

use super::Error;

/// Why a partition refuses the sequence of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SequenceFault {
    /// It is neither the next one nor a repeat.
    OutOfOrder,
    /// The batch is stored, but too old for its offset to be known.
    Stored,
    /// The session is unknown, and an earlier batch may still come.
    UnknownSession,
}

impl SequenceFault {
    /// The fault that an error names, whether it arose on this node or on another.
    pub fn of(error: &Error) -> Option<Self> {
        let reply = (error.reason() == ErrorReason::SequenceOutOfOrder).then(|| error.reply())?;
        let name: String = reply.get("fault")?;
        let all = [Self::OutOfOrder, Self::Stored, Self::UnknownSession];
        all.into_iter().find(|it| it.name() == name)
    }

    /// Its name between nodes.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::OutOfOrder => "out_of_order",
            Self::Stored => "stored",
            Self::UnknownSession => "unknown_session",
        }
    }
}
