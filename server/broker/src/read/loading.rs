//! Waits for records that only the store of tiered topics has.
//!
//! A read never waits for the store, because its caller holds memory or a turn that live readers need. It starts the load, and
//! fails with [`Error::is_loading`]. The caller gives up all that it holds, waits here, and reads again.

use futures::{FutureExt as _, future::BoxFuture};
use kelda_machine::consumer_group::PartitionId;
use kelda_proto::internal::v1::read_request::Question;
use kelda_types::Offset;
use tokio::time::sleep;

use super::{PartitionReader, Reader, local::LocalReader};
use crate::{Error, ReadBatch, timing::POLL_INTERVAL};

impl PartitionReader {
    /// Waits until the load ends or the store counts as down, after a read at this offset has failed with
    /// [`Error::is_loading`]. The next read tells the outcome. Safe to cancel.
    pub async fn load(&self, at: Offset) {
        self.reader
            .load(&self.topic.name, self.id(), at.into())
            .await;
    }
}

impl Reader {
    /// As [`PartitionReader::load`]. It is boxed, so that it does not make every read larger.
    pub(crate) fn load<'a>(
        &'a self,
        topic: &'a str,
        id: PartitionId,
        at: i64,
    ) -> BoxFuture<'a, ()> {
        let loading = async move {
            while let Err(error) = self.ask_log(topic, id, Question::LoadOffset(at)).await {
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
            self.load(topic, id, at).await;
        }
    }
}

impl LocalReader {
    /// As [`LocalReader::read`], but it waits for the store.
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
            let _ = self.log.load_cold(from).boxed().await;
        }
    }
}
