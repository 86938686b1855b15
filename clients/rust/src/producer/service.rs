//! A producer as a tower service.

use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};
use kelda_proto::v1::LogRecord;
use tower_service::Service;

use super::{Delivery, Producer, RecordPosition};
use crate::error::Error;

/// A [`Service`] that sends a record and answers with its place. Clones share the producer.
///
/// The records of one clone are sent in the order of its calls. It is not ready while its last record waits for room in
/// the producer's buffer. Dropping the future of a call does not take the record back.
pub struct ProducerService {
    producer: Arc<Producer>,
    waiting: Option<Shared<BoxFuture<'static, Result<Delivery, Error>>>>,
}

impl ProducerService {
    /// A service on `producer`. Keep another [`Arc`] of it, to close it.
    pub fn new(producer: Arc<Producer>) -> Self {
        let waiting = None;
        ProducerService { producer, waiting }
    }
}

impl Clone for ProducerService {
    fn clone(&self) -> Self {
        ProducerService::new(Arc::clone(&self.producer))
    }
}

impl Service<LogRecord> for ProducerService {
    type Response = RecordPosition;
    type Error = Error;
    type Future = BoxFuture<'static, Result<RecordPosition, Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Error>> {
        if let Some(waiting) = &mut self.waiting {
            // The result belongs to its call.
            let _ = ready!(waiting.poll_unpin(context));
            self.waiting = None;
        }
        Poll::Ready(self.producer.shared.lock().check_open())
    }

    fn call(&mut self, record: LogRecord) -> Self::Future {
        let producer = Arc::clone(&self.producer);
        let taken = async move { producer.send(record).await }.boxed().shared();
        // Now, so that the order does not depend on when the caller polls.
        if taken.clone().now_or_never().is_none() {
            self.waiting = Some(taken.clone());
        }
        async move { taken.await?.await }.boxed()
    }
}
