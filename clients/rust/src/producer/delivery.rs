//! What became of a record.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures::FutureExt;
use futures::future::Shared;
use tokio::sync::oneshot;

use super::losses::Loss;
use crate::error::Error;

/// Where a record is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordPosition {
    /// Partition.
    pub partition: u32,
    /// Offset; not known with `Acks::None`.
    pub offset: Option<u64>,
}

/// Where a batch is, or why it is not.
pub(super) type Outcome = Result<RecordPosition, Error>;

/// The same, as deliveries get it.
#[derive(Clone, Debug)]
pub(super) struct Told {
    /// The records that were taken out, in ascending order.
    pub(super) invalid: Option<Arc<[Invalid]>>,
    pub(super) rest: Result<RecordPosition, Arc<Loss>>,
}

/// The index of a record, and its failure.
type Invalid = (u64, Arc<Loss>);

/// A promise to say what became of one record. Dropping it does not take the record back.
///
/// An error that is not definite, such as [`Error::Timeout`], leaves open whether the record was written.
#[derive(Clone, Debug)]
pub struct Delivery {
    batch: Shared<oneshot::Receiver<Told>>,
    index: u64,
    /// Whether its result reaches the program.
    is_seen: bool,
}

#[cfg(feature = "opentelemetry")]
impl Delivery {
    /// A copy whose error does not count as seen.
    pub(crate) fn for_trace(&self) -> Delivery {
        Delivery {
            is_seen: false,
            ..self.clone()
        }
    }
}

impl Future for Delivery {
    type Output = Result<RecordPosition, Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let told = ready!(self.batch.poll_unpin(context)).map_err(|_| Error::Closed)?;
        let invalid = told.invalid.as_deref().unwrap_or_default();
        let (outcome, index) = match invalid.binary_search_by_key(&self.index, |it| it.0) {
            Ok(at) => (Err(Arc::clone(&invalid[at].1)), 0),
            Err(before) => (told.rest, self.index - before as u64),
        };
        let outcome = outcome.map_err(|loss| loss.show(self.is_seen.then_some(index)));
        Poll::Ready(outcome.map(|first| RecordPosition {
            offset: first.offset.map(|offset| offset + index),
            ..first
        }))
    }
}

/// The other end of all deliveries of a batch: one allocation, however many records ask.
#[derive(Debug)]
pub(super) struct Completion {
    sender: oneshot::Sender<Told>,
    receiver: Shared<oneshot::Receiver<Told>>,
}

impl Completion {
    pub(super) fn new() -> Self {
        let (sender, receiver) = oneshot::channel();
        Completion {
            sender,
            receiver: receiver.shared(),
        }
    }

    /// The delivery of the `index`th record.
    pub(super) fn delivery(&self, index: u32) -> Delivery {
        Delivery {
            batch: self.receiver.clone(),
            index: index.into(),
            is_seen: true,
        }
    }

    pub(super) fn complete(self, outcome: Told) {
        // Nobody may be waiting any more.
        let _ = self.sender.send(outcome);
    }
}
