//! Writing to a topic: records are batched here and sent over one stream that is renewed when it breaks.
//!
//! `accumulator` collects records into batches, `outbox` keeps those on their way in order, `stream` speaks the
//! protocol, and `driver` is the one task that owns outbox and stream. Callers and driver share [`Shared`].

mod accumulator;
mod delivery;
mod doubt;
mod driver;
mod horizon;
mod limits;
mod losses;
mod options;
mod outbox;
mod service;
mod shared;
mod stream;
mod target;
mod window;
mod wire;

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{self, BoxFuture};
use kelda_proto::v1::LogRecord;
use tokio::runtime::Handle;
use tokio::task::AbortHandle;
use tokio::time::Instant;

use crate::client::Client;
use crate::error::Error;
use crate::trace::Sending;
use accumulator::Taken;
pub use delivery::{Delivery, RecordPosition};
use driver::Driver;
use horizon::Horizon;
pub(crate) use limits::now_ms;
pub use options::ProducerOptions;
pub use service::ProducerService;
pub(crate) use shared::Shared;
use stream::Session;

/// Brokers forget a session after 24 hours: a batch must be settled well before.
const DELIVERY_TIMEOUT_MAX: Duration = Duration::from_secs(12 * 60 * 60);

/// What a producer has done so far, in records.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Summary {
    /// Taken.
    pub sent: u64,
    /// Acknowledged.
    pub acknowledged: u64,
    /// Of the acknowledged: those whose batch was sent again although it had been written.
    pub duplicates: u64,
    /// Failed: not written, or that is not known.
    pub failed: u64,
    /// Why the first one failed.
    pub first_error: Option<Error>,
    /// If a quota has slowed the producer: how long, as far as acks have told.
    pub throttled: Option<Duration>,
}

/// Writes to a topic. Made by [`Client::producer`].
///
/// Records of one partition are written in the order in which they were sent. After a lost connection or an error
/// that may pass, batches are sent again, and the session keeps a repeat from being written twice. A batch that
/// fails for good takes with it those sent behind it and not yet acknowledged, in all partitions
/// ([`Error::Abandoned`]); then the producer goes on. Dropping it drops what is not yet acknowledged, and logs the loss:
/// [`Producer::close`] first.
///
/// It lives until it is closed. When the broker refuses it, as for a removed grant or a deleted topic, the records that it holds
/// fail, and each later send tries again, also with a new topic of the same name. Only its own [`ProducerOptions::session`]
/// and [`ProducerOptions::topic_id`] stop it, when a later producer takes the session over or that topic is gone.
///
/// A record that does not fit the topic's schema fails alone: see [`Error::violation`].
pub struct Producer {
    client: Client,
    /// That of its driver. A send may come from any executor.
    runtime: Handle,
    shared: Arc<Shared>,
    driver: AbortHandle,
    schema_version: i32,
    /// Ready when the driver has ended.
    ended: future::Shared<BoxFuture<'static, ()>>,
}

impl Client {
    /// Makes a producer for `topic` and opens its stream.
    ///
    /// # Errors
    /// Those of the first stream, such as an unknown topic; [`Error::UnknownPartition`]; [`Error::ClientClosed`].
    pub async fn producer(
        &self,
        topic: &str,
        mut options: ProducerOptions,
    ) -> Result<Producer, Error> {
        options.delivery_timeout = options.delivery_timeout.min(DELIVERY_TIMEOUT_MAX);
        options.linger = options.linger.min(options.delivery_timeout);
        let ack_timeout_max = self.options().request_timeout.min(DELIVERY_TIMEOUT_MAX);
        options.ack_timeout = options.ack_timeout.min(ack_timeout_max);
        let session = Session::new(&options);
        let (stream, welcome) = stream::open_first(self, topic, &options, session).await?;
        let partition_count = welcome.partition_count;
        if let Some(partition) = options.partition.filter(|p| *p >= partition_count) {
            return Err(Error::UnknownPartition {
                partition,
                partition_count,
            });
        }
        let shared = Arc::new(Shared::new(
            Arc::clone(&self.parts),
            topic,
            &options,
            &welcome,
        ));
        self.parts.add_producer(&shared)?;
        let driver = Driver::new(self, topic, options, Arc::clone(&shared), &stream);
        let driver = tokio::spawn(driver.run(stream));
        Ok(Producer {
            client: self.clone(),
            runtime: Handle::current(),
            shared,
            driver: driver.abort_handle(),
            schema_version: welcome.schema_version,
            ended: driver.map(drop).boxed().shared(),
        })
    }
}

impl Producer {
    /// Sends a record: waits until there is room for it, and returns a handle to learn what became of it.
    ///
    /// # Errors
    /// [`Error::Batch`] or [`Error::Record`] if the record breaks a limit of the topic, as far as the broker has told;
    /// [`Error::Closed`]; the broker's refusal of the producer; what stopped the producer, if it is stopped.
    pub async fn send(&self, record: LogRecord) -> Result<Delivery, Error> {
        let delivery = self.trace(&record, None, true).await?;
        Ok(delivery.expect("a delivery that is asked for is given"))
    }

    /// As [`Producer::send`], to this partition whatever the key is.
    ///
    /// # Errors
    /// Also [`Error::UnknownPartition`].
    pub async fn send_to(&self, partition: u32, record: LogRecord) -> Result<Delivery, Error> {
        let delivery = self.trace(&record, Some(partition), true).await?;
        Ok(delivery.expect("a delivery that is asked for is given"))
    }

    /// As [`Producer::send`], but only counted in the [`Summary`]: costs no allocation for a record.
    pub async fn post(&self, record: &LogRecord) -> Result<(), Error> {
        self.trace(record, None, false).await.map(drop)
    }

    /// Sends what waits for more records, and waits until all records taken until now have a result.
    ///
    /// # Errors
    /// The first failure since the last flush; what stopped the producer, if it is stopped. The reason is `InvalidRecord`
    /// only if all failed records are invalid.
    pub async fn flush(&self) -> Result<(), Error> {
        self.shared.drain().await;
        let mut state = self.shared.lock();
        // The first failure stands for them all.
        state.losses.take();
        let failure = state.unflushed.take().or_else(|| state.stopped.clone());
        failure.map_or(Ok(()), Err)
    }

    /// The version of the topic's schema when the producer was made. 0: it had none.
    pub fn schema_version(&self) -> i32 {
        self.schema_version
    }

    /// What was done so far.
    pub fn summary(&self) -> Summary {
        self.shared.lock().summary.clone()
    }

    /// Takes no more records, waits until all have a result, and ends the stream.
    ///
    /// # Errors
    /// What stopped the producer, if it is stopped. [`Error::Lost`] if records have failed, and neither their
    /// [`Delivery`] nor a flush has returned an error. [`Producer::summary`] counts all failed records, also after the close.
    pub async fn close(&self) -> Result<Summary, Error> {
        self.shared.close().await;
        self.ended.clone().await;
        let mut state = self.shared.lock();
        match state.stopped.clone().or(state.losses.take()) {
            Some(error) => Err(error),
            None if state.accumulator.is_empty() => Ok(state.summary.clone()),
            None => Err(Error::Closed),
        }
    }

    /// As [`Producer::close`], but after `timeout` the records without a result fail with [`Error::Closed`].
    ///
    /// # Errors
    /// Also [`Error::Timeout`], if there were such records.
    pub async fn close_within(&self, timeout: Duration) -> Result<Summary, Error> {
        if let Ok(closed) = tokio::time::timeout(timeout, self.close()).await {
            return closed;
        }
        self.driver.abort();
        self.close().await.map_err(|error| match error {
            Error::Closed => Error::Timeout { after: timeout },
            error => error,
        })
    }

    /// Takes a record, in a span if a trace is current.
    async fn trace(
        &self,
        record: &LogRecord,
        partition: Option<u32>,
        wants_delivery: bool,
    ) -> Result<Option<Delivery>, Error> {
        let Some((span, traced)) = Sending::start(&self.shared.topic, record) else {
            return self.push(record, partition, wants_delivery).await;
        };
        // A trace must not make a record break a limit.
        let fits = self.shared.lock().limits.check(&traced).is_ok();
        let record = if fits { &traced } else { record };
        let delivery = self.push(record, partition, true).await;
        let delivery = delivery.map(|it| it.expect("a delivery that is asked for is given"));
        span.end_with(delivery.as_ref());
        delivery.map(Some)
    }

    async fn push(
        &self,
        record: &LogRecord,
        partition: Option<u32>,
        wants_delivery: bool,
    ) -> Result<Option<Delivery>, Error> {
        let mut refusals = None;
        if let Some(taken) = self.try_push(record, partition, wants_delivery, &mut refusals)? {
            return Ok(taken.delivery);
        }
        loop {
            let mut result = std::pin::pin!(self.shared.results.notified());
            // Counts as waiting from here on, so no result is missed before it waits.
            result.as_mut().enable();
            if let Some(taken) = self.try_push(record, partition, wants_delivery, &mut refusals)? {
                return Ok(taken.delivery);
            }
            result.await;
        }
    }

    /// Takes a record, unless it must wait. `refusals` keeps their count as of the first try of a send.
    fn try_push(
        &self,
        record: &LogRecord,
        partition: Option<u32>,
        wants_delivery: bool,
        refusals: &mut Option<u64>,
    ) -> Result<Option<Taken>, Error> {
        let mut state = self.shared.lock();
        state.check_open()?;
        let is_refusal_new = *refusals.get_or_insert(state.refusal_count) != state.refusal_count;
        if let Some(refusal) = &mut state.refusal {
            if is_refusal_new {
                return Err(refusal.error.clone());
            }
            refusal.is_awaited = true;
            self.shared.work.notify_one();
            return Ok(None);
        }
        if let Horizon::Reading = state.horizon {
            return Ok(None);
        }
        let record_bytes = state.limits.check(record)?;
        let partition_count = state.accumulator.partition_count();
        if let Some(partition) = partition.filter(|it| *it >= partition_count) {
            return Err(Error::UnknownPartition {
                partition,
                partition_count,
            });
        }
        let now = Instant::now();
        if let Some(at_ms) = record.deliver_at_ms
            && !state.horizon.allows(at_ms.saturating_sub(now_ms()), now)?
        {
            state.horizon = Horizon::Reading;
            let read = horizon::read(self.client.clone(), Arc::clone(&self.shared));
            self.runtime.spawn(read);
            return Ok(None);
        }
        let taken = state
            .accumulator
            .push(record, partition, record_bytes, wants_delivery, now);
        state.summary.sent += u64::from(taken.is_some());
        drop(state);
        if taken.as_ref().is_none_or(|taken| taken.news) {
            self.shared.work.notify_one();
        }
        Ok(taken)
    }
}

impl Drop for Producer {
    fn drop(&mut self) {
        self.shared.abandon();
        self.driver.abort();
    }
}
