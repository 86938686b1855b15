//! Counts every request to the store in the node's metrics.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;
use futures::future::BoxFuture;
use kelda_telemetry::Metrics;
use kelda_tier::{Listed, Store, StoreError};
use tokio::time::Instant;

type Call<'a, T> = BoxFuture<'a, Result<T, StoreError>>;

pub(super) struct Metered {
    pub(super) store: Arc<dyn Store>,
    pub(super) metrics: Arc<Metrics>,
}

impl Metered {
    fn count<'a, T: Send + 'static>(
        &'a self,
        operation: &'static str,
        call: Call<'a, T>,
        size: impl FnOnce(&T) -> usize + Send + 'static,
    ) -> Call<'a, T> {
        Box::pin(async move {
            let start = Instant::now();
            let result = call.await;
            let bytes = match &result {
                Ok(response) => Some(size(response) as u64),
                Err(StoreError::NotFound | StoreError::Archived) => Some(0),
                Err(StoreError::Failed(_)) => None,
            };
            self.metrics
                .tier()
                .request(operation, bytes, start.elapsed());
            result
        })
    }
}

impl Store for Metered {
    fn put<'a>(&'a self, name: &'a str, bytes: Bytes) -> Call<'a, ()> {
        let size = bytes.len();
        self.count("put", self.store.put(name, bytes), move |_| size)
    }

    fn get<'a>(&'a self, name: &'a str, range: Range<u64>) -> Call<'a, Bytes> {
        self.count("get", self.store.get(name, range), Bytes::len)
    }

    fn size<'a>(&'a self, name: &'a str) -> Call<'a, u64> {
        self.count("size", self.store.size(name), |_| 0)
    }

    fn list<'a>(
        &'a self,
        folder: &'a str,
        after: Option<&'a str>,
        limit: usize,
    ) -> Call<'a, Vec<Listed>> {
        self.count("list", self.store.list(folder, after, limit), |_| 0)
    }

    fn delete<'a>(&'a self, names: &'a [String]) -> Call<'a, ()> {
        self.count("delete", self.store.delete(names), |_| 0)
    }

    fn find_backups(&self) -> Call<'_, Option<String>> {
        self.count("list", self.store.find_backups(), |_| 0)
    }

    fn identity(&self) -> Call<'_, String> {
        self.store.identity()
    }
}
