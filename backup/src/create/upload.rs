//! Cuts the batches of one partition into segments, and writes them while the next ones are read.

use std::{mem, sync::Arc};

use futures::{FutureExt as _, StreamExt as _, future::RemoteHandle, stream::FuturesUnordered};
use kelda_proto::{batch::sparse::is_sparse, v1::StoredBatch};
use prost::Message as _;

use super::Run;
use crate::{
    Error,
    format::{
        names,
        segment::{self, Segment},
    },
    task,
};

/// Tiny batches take several times their size in memory.
const SEGMENT_BATCHES_MAX: usize = 65_536;

pub(super) struct Uploader<'a> {
    run: &'a Run<'a>,
    folder: String,
    batches: Vec<StoredBatch>,
    /// That of `batches`, if they are sparse.
    tombstone_horizon: Option<i64>,
    bytes: usize,
    writing: FuturesUnordered<RemoteHandle<Result<Segment, Error>>>,
    written: Vec<Segment>,
}

impl<'a> Uploader<'a> {
    pub(super) fn new(run: &'a Run<'a>, folder: String) -> Self {
        Self {
            run,
            folder,
            batches: Vec::new(),
            tombstone_horizon: None,
            bytes: 0,
            writing: FuturesUnordered::new(),
            written: Vec::new(),
        }
    }

    /// Takes the next batch. It waits while the store is behind.
    pub(super) async fn push(
        &mut self,
        batch: StoredBatch,
        tombstone_horizon: i64,
    ) -> Result<(), Error> {
        let horizon = is_sparse(&batch).then_some(tombstone_horizon);
        if horizon != self.tombstone_horizon
            || self.batches.last().map(segment::end_offset) != Some(batch.base_offset)
        {
            self.seal().await?;
        }
        self.tombstone_horizon = horizon;
        self.bytes += batch.encoded_len();
        self.batches.push(batch);
        if self.bytes >= self.run.options.segment_bytes || self.batches.len() >= SEGMENT_BATCHES_MAX
        {
            self.seal().await?;
        }
        Ok(())
    }

    /// Returns all segments, in any order, once they are durable.
    pub(super) async fn finish(mut self) -> Result<Vec<Segment>, Error> {
        self.seal().await?;
        while let Some(segment) = self.writing.next().await {
            self.written.push(segment?);
        }
        Ok(self.written)
    }

    async fn seal(&mut self) -> Result<(), Error> {
        if self.batches.is_empty() {
            return Ok(());
        }
        let permit = Arc::clone(&self.run.uploads).acquire_owned().await;
        while let Some(Some(segment)) = self.writing.next().now_or_never() {
            self.written.push(segment?);
        }
        self.bytes = 0;
        let batches = mem::take(&mut self.batches);
        let store = self.run.store.paced(self.run.meter.bytes_per_second);
        let (folder, horizon) = (self.folder.clone(), self.tombstone_horizon);
        self.writing.push(task::spawn(async move {
            let _permit = permit;
            let (segment, bytes) = task::blocking(move || segment::encode(&batches, horizon)).await;
            store.put(&names::segment(&folder, &segment), bytes).await?;
            Ok(segment)
        }));
        Ok(())
    }
}
