//! Joins the batches of one partition into requests, and keeps a few of them in flight.

use std::{collections::VecDeque, mem, sync::Arc, time::Duration};

use futures::future::RemoteHandle;
use kelda_client::Code;
use kelda_proto::limits::RESTORE_SPARSE_RECORDS_MAX;
use kelda_proto::v1::{
    self, ErrorReason, OffsetRange, RestoreRecordsRequest, RestoredBatch, StoredBatch,
    restored_batch::Content,
};
use prost::Message as _;
use tokio::time::{Instant, sleep};

use super::{Run, is_tiered};
use crate::{
    Error,
    format::{manifest::Partition, segment},
    meter::{last_reason, within_quota},
    task,
};

const IN_FLIGHT_MAX: usize = 3;
/// The limit of the contract.
const REQUEST_BATCHES_MAX: usize = 4096;
/// How long a request waits for uploads to the tier to free a full disk.
const ROOM_TIMEOUT: Duration = Duration::from_secs(600);
const ROOM_PAUSE: Duration = Duration::from_secs(1);

/// A request, and the time that it took.
type Sent = (RestoreRecordsRequest, Result<Duration, kelda_client::Error>);

pub(super) struct Sender<'a> {
    run: &'a Run<'a>,
    /// The next request, as far as it is filled.
    request: RestoreRecordsRequest,
    bytes: usize,
    sparse_records: usize,
    next_offset: i64,
    in_flight: VecDeque<RemoteHandle<Sent>>,
}

impl<'a> Sender<'a> {
    /// Goes on where the log of the cluster ends.
    pub(super) async fn resume(
        run: &'a Run<'a>,
        topic: &v1::Topic,
        partition: i32,
        log: &Partition,
    ) -> Result<Self, Error> {
        let log_start_offset = log.log_start_offset;
        let request = RestoreRecordsRequest {
            topic: topic.name.clone(),
            topic_id: topic.id,
            partition,
            log_start_offset,
            tombstone_horizon: log.tombstone_horizon(),
            ..Default::default()
        };
        let next_offset = call(run, &request).await?.max(log_start_offset);
        run.meter.advance(next_offset - log_start_offset);
        Ok(Self {
            run,
            request,
            bytes: 0,
            sparse_records: 0,
            next_offset,
            in_flight: VecDeque::new(),
        })
    }

    /// The first offset that is neither restored nor on its way.
    pub(super) fn next_offset(&self) -> i64 {
        self.next_offset
    }

    /// Takes the next batch, unless the cluster has it.
    pub(super) async fn push(&mut self, batch: StoredBatch) -> Result<(), Error> {
        let (end, bytes) = (segment::end_offset(&batch), batch.encoded_len());
        self.add(Content::Stored(batch), end, bytes).await
    }

    /// Marks the offsets up to this one as damaged, if there are any.
    pub(super) async fn lose_until(&mut self, end_offset: i64) -> Result<(), Error> {
        let lost = OffsetRange {
            start_offset: self.next_offset,
            end_offset,
        };
        self.add(Content::Lost(lost), end_offset, 0).await
    }

    /// Returns the end of the log once all is committed.
    pub(super) async fn finish(mut self) -> Result<i64, Error> {
        self.send().await?;
        self.wait_until_in_flight(0).await?;
        if self.next_offset == self.request.log_start_offset && self.next_offset > 0 {
            self.request.no_records = true;
            call(self.run, &self.request).await?;
        }
        Ok(self.next_offset)
    }

    async fn add(&mut self, content: Content, end_offset: i64, bytes: usize) -> Result<(), Error> {
        if end_offset <= self.next_offset {
            return Ok(());
        }
        let sparse_records = match &content {
            Content::Stored(it) => it.holes.len(),
            Content::Lost(_) => 0,
        };
        if self.bytes + bytes > self.run.meter.call_bytes()
            || self.request.batches.len() == REQUEST_BATCHES_MAX
            || self.sparse_records + sparse_records > RESTORE_SPARSE_RECORDS_MAX
        {
            // Lost offsets become a part of the base only in one request with the sparse batch after them.
            let lost = self
                .request
                .batches
                .pop_if(|it| sparse_records > 0 && matches!(it.content, Some(Content::Lost(_))));
            self.send().await?;
            self.request.batches.extend(lost);
            self.sparse_records = 0;
        }
        self.sparse_records += sparse_records;
        let content = Some(content);
        self.request.batches.push(RestoredBatch { content });
        self.bytes += bytes;
        self.run.meter.advance(end_offset - self.next_offset);
        self.next_offset = end_offset;
        Ok(())
    }

    async fn send(&mut self) -> Result<(), Error> {
        if self.request.batches.is_empty() {
            return Ok(());
        }
        self.wait_until_in_flight(IN_FLIGHT_MAX - 1).await?;
        self.run.meter.transfer(mem::take(&mut self.bytes)).await;
        let permit = Arc::clone(&self.run.requests).acquire_owned().await;
        let batches = mem::take(&mut self.request.batches);
        let request = RestoreRecordsRequest {
            batches,
            ..self.request.clone()
        };
        let backups = self.run.client.backups();
        self.in_flight.push_back(task::spawn(async move {
            let (_permit, began) = (permit, Instant::now());
            let result = backups.restore_records(&request).await;
            (request, result.map(|_| began.elapsed()))
        }));
        Ok(())
    }

    async fn wait_until_in_flight(&mut self, count_max: usize) -> Result<(), Error> {
        while self.in_flight.len() > count_max
            && let Some(oldest) = self.in_flight.pop_front()
        {
            match oldest.await {
                (request, Ok(time)) => self.run.meter.note_call(request.encoded_len(), time),
                // It may have waited in vain for a quota, or for the requests before it, which are committed by now.
                (request, Err(error))
                    if error.retryable()
                        || is_too_large(&error)
                        || error.reason() == Some(ErrorReason::ExpectedOffsetMismatch) =>
                {
                    repeat(self.run, request).await?;
                }
                (request, Err(error)) => return Err(Error::cannot(action(&request))(error)),
            }
        }
        Ok(())
    }
}

/// Sends a request again, in parts if a proxy refuses its size.
async fn repeat(run: &Run<'_>, request: RestoreRecordsRequest) -> Result<(), Error> {
    let mut parts = vec![request];
    while let Some(mut first) = parts.pop() {
        let result = call(run, &first).await;
        let is_refused =
            matches!(&result, Err(Error::Cluster { cause, .. }) if is_too_large(cause));
        let Some(middle) = middle(&first.batches).filter(|_| is_refused) else {
            result?;
            continue;
        };
        run.meter.note_too_large(first.encoded_len());
        let mut second = first.clone();
        second.batches = first.batches.split_off(middle);
        parts.extend([second, first]);
    }
    Ok(())
}

/// Where a request can be split. Lost offsets stay with the batch after them.
fn middle(batches: &[RestoredBatch]) -> Option<usize> {
    let follows_records =
        |index: &usize| matches!(batches[index - 1].content, Some(Content::Stored(_)));
    let places = (1..batches.len()).filter(follows_records);
    places.min_by_key(|index| index.abs_diff(batches.len() / 2))
}

/// The library gives HTTP status 413 this code. A node would name a reason.
fn is_too_large(error: &kelda_client::Error) -> bool {
    error.code() == Code::OutOfRange && error.reason_name().is_none()
}

async fn call(run: &Run<'_>, request: &RestoreRecordsRequest) -> Result<i64, Error> {
    let backups = run.client.backups();
    let began = Instant::now();
    loop {
        let end = within_quota(|| backups.restore_records(request)).await;
        let is_full = last_reason(&end) == Some(ErrorReason::DiskFull);
        if !is_full || !expects_uploads(run) || began.elapsed() > ROOM_TIMEOUT {
            return end.map_err(Error::cannot(action(request)));
        }
        sleep(ROOM_PAUSE).await;
    }
}

/// A restore may be faster than the uploads. It then fills the disks, also for its other topics.
fn expects_uploads(run: &Run<'_>) -> bool {
    let only = run.options.topic.as_ref();
    let topics = run.manifest.topics.iter();
    let mut chosen = topics.filter(|it| only.is_none_or(|name| *name == it.name));
    !run.options.is_untiered && chosen.any(|it| is_tiered(&it.source.0))
}

fn action(request: &RestoreRecordsRequest) -> String {
    format!(
        "restore partition {} of topic {}",
        request.partition, request.topic
    )
}
