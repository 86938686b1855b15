//! Waits for records that only the store of tiered topics has.
//!
//! A read never waits for the store, because its caller holds memory or a turn that live readers need. It starts the load, and
//! fails with [`Error::is_loading`]. The caller gives up all that it holds, waits here, and reads again.

use std::time::Duration;

use futures::{FutureExt as _, future::BoxFuture};
use kelda_machine::consumer_group::PartitionId;
use kelda_proto::internal::v1::read_request::Question;
use kelda_types::Offset;
use tokio::time::{Instant, sleep};

use super::{PartitionReader, Reader, local::LocalReader};
use crate::{Error, ReadBatch, log::cold::Purpose, timing::POLL_INTERVAL};

/// How long a unary read waits for the rate limit. Its turn behind a reader of many partitions may come after its deadline.
pub(super) const THROTTLE_MAX: Duration = Duration::from_secs(2);

impl PartitionReader {
    /// Waits until the load ends or the store counts as down, after a read at this offset has failed with
    /// [`Error::is_loading`]. The next read tells the outcome. Safe to cancel.
    pub async fn load(&self, at: Offset) {
        self.load_within(at, Duration::MAX).await;
    }

    /// The same, but the load waits at most about `throttle_max` for the rate limit.
    pub(super) async fn load_within(&self, at: Offset, throttle_max: Duration) {
        self.reader
            .load(&self.topic.name, self.id(), at.into(), throttle_max)
            .await;
    }
}

impl Reader {
    /// As [`PartitionReader::load_within`]. It is boxed, so that it does not make every read larger.
    pub(crate) fn load<'a>(
        &'a self,
        topic: &'a str,
        id: PartitionId,
        at: i64,
        throttle_max: Duration,
    ) -> BoxFuture<'a, ()> {
        let loading = async move {
            let started = Instant::now();
            let question = || match started.elapsed() < throttle_max {
                true => Question::LoadOffset(at),
                false => Question::UrgentLoadOffset(at),
            };
            while let Err(error) = self.ask_log(topic, id, question()).await {
                if !error.is_loading() {
                    return sleep(POLL_INTERVAL).await;
                }
            }
        };
        loading.boxed()
    }

    /// Repeats a read at an offset until its records are loaded, for a caller that holds nothing meanwhile.
    pub(crate) async fn when_loaded<T, F: Future<Output = Result<T, Error>>>(
        &self,
        (topic, id): (&str, PartitionId),
        at: i64,
        read: impl Fn() -> F,
    ) -> Result<T, Error> {
        loop {
            match read().await {
                Err(error) if error.is_loading() => {}
                done => return done,
            }
            self.load(topic, id, at, THROTTLE_MAX).await;
        }
    }
}

impl LocalReader {
    /// As [`LocalReader::read`], but it waits for the store. It is urgent, since one call may search all partitions by time.
    pub(super) async fn read_loaded(
        &self,
        from: Offset,
        to: Offset,
        bytes_max: usize,
    ) -> Result<Vec<ReadBatch>, Error> {
        loop {
            match self.read(from, to, bytes_max).await {
                Err(error) if error.is_loading() => {}
                done => return done,
            }
            // The next read tells the outcome.
            let _ = self.log.cold.load(&self.log, from, Purpose::Urgent).await;
        }
    }
}
