//! The position of a connection in one partition, with the batches that are ready for its next fetches.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use bytes::Bytes;
use kelda_admission::{Room, Taken};
use kelda_broker::{Bounds, Error, PartitionReader};
use kelda_types::Amount;
use tokio::{task::AbortHandle, time::Instant};

use super::{
    convert::{Batch, Format, empty_batch},
    read::{Found, Read},
};
use crate::Call;

/// An unused cursor and an unsent batch are dropped after this time.
pub(super) const KEEP: Duration = Duration::from_secs(5);
/// A read counts as at least so many bytes, since it gets a whole batch however little it wants.
pub(super) const READ_WEIGHT_MIN: usize = 1 << 20;

pub(super) struct Cursor {
    /// The offset that the client is expected to ask for.
    offset: i64,
    /// The offset of the next read.
    pub(super) read_to: i64,
    pub(super) format: Format,
    /// `None` until a leader has confirmed the offset.
    pub(super) reader: Option<PartitionReader>,
    ready: VecDeque<Ready>,
    pub(super) ready_bytes: usize,
    /// The client gets it after the ready batches.
    error: Option<Error>,
    pub(super) job: Option<Job>,
    expansion: f64,
    is_behind: bool,
    /// Its next records must be loaded from the store of tiered topics.
    pub(super) is_cold: bool,
    /// Whether the client has come back for the offset after its last response.
    is_continued: bool,
    /// While its topic is over a quota, it only tells the bounds of the log.
    pub(super) is_throttled: bool,
    /// The number and the time of the last fetch that has named it.
    pub(super) asked: (u64, Instant),
    /// Its place in the order in which the connection's cursors have delivered records; 0 if it has none.
    pub(super) served: u64,
    _permit: Taken,
}

struct Ready {
    batch: Batch,
    room: Option<Arc<Room>>,
    since: Instant,
}

/// The one task of a cursor. Dropping this cancels it.
pub(super) struct Job {
    pub(super) kind: JobKind,
    /// The number of the fetch that has started it.
    pub(super) fetch: u64,
    pub(super) task: AbortHandle,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum JobKind {
    Open,
    Wait,
    Load,
    Read { size: usize },
}

/// The result of a job.
pub(super) enum Done {
    Opened(PartitionReader),
    Waited,
    Read(Found),
}

impl Drop for Job {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Cursor {
    pub(super) fn new(offset: i64, format: Format, permit: Taken) -> Self {
        Self {
            offset,
            read_to: offset,
            format,
            reader: None,
            ready: VecDeque::new(),
            ready_bytes: 0,
            error: None,
            job: None,
            expansion: 1.0,
            is_behind: false,
            is_cold: false,
            is_continued: false,
            is_throttled: false,
            asked: (0, Instant::now()),
            served: 0,
            _permit: permit,
        }
    }

    /// Prepares it for a further fetch. Returns `false` if that needs a new cursor.
    pub(super) fn resume(&mut self, offset: i64, format: Format) -> bool {
        let is_trimmed = self
            .bounds()
            .is_some_and(|it| offset < i64::from(it.log_start));
        if offset != self.offset || is_trimmed {
            return false;
        }
        let is_old = self
            .ready
            .front()
            .is_some_and(|it| it.since.elapsed() >= KEEP);
        if is_old || (format != self.format && self.weight() > 0) {
            self.discard_reads();
        }
        self.format = format;
        self.is_continued = true;
        true
    }

    /// Frees its weight. It must have some, or the job that opens it would end too.
    pub(super) fn discard_reads(&mut self) {
        self.ready.clear();
        (self.ready_bytes, self.read_to) = (0, self.offset);
        (self.job, self.error) = (None, None);
    }

    pub(super) fn bounds(&self) -> Option<Bounds> {
        self.reader.as_ref().map(PartitionReader::bounds)
    }

    /// Whether the log has records that it has not read.
    pub(super) fn has_more(&self) -> bool {
        self.bounds()
            .is_some_and(|it| self.read_to < i64::from(it.end))
    }

    /// Whether it has a job that ends without further appends.
    pub(super) fn is_busy(&self) -> bool {
        self.job.as_ref().is_some_and(|it| it.kind != JobKind::Wait)
    }

    pub(super) fn can_read(&self) -> bool {
        !self.is_busy() && self.error.is_none()
    }

    /// Whether its client reads on and on, so that larger and earlier reads pay.
    pub(super) fn is_catching_up(&self) -> bool {
        self.is_continued && self.is_behind && !self.is_throttled
    }

    /// The error that the client gets now.
    pub(super) fn failure(&self) -> Option<&Error> {
        self.error.as_ref().filter(|_| self.ready.is_empty())
    }

    /// Its part of the connection's limit on memory.
    pub(super) fn weight(&self) -> usize {
        let reading = match self.job.as_ref().map(|it| it.kind) {
            Some(JobKind::Read { size }) => size.max(READ_WEIGHT_MIN),
            _ => 0,
        };
        // No budget bounds batches without room, so a connection gets only a few.
        let is_lean = self.ready.back().is_some_and(|it| it.room.is_none());
        reading + self.ready_bytes + usize::from(is_lean) * READ_WEIGHT_MIN
    }

    /// The next read, once the cursor is open.
    pub(super) fn read(&self, call: &Call, size: usize) -> Option<Read> {
        Some(Read {
            partition: self.reader.clone()?,
            reader: call
                .port
                .broker
                .reader()
                .for_client(Arc::clone(&call.client)),
            answer: Arc::clone(&call.answer),
            from: self.read_to,
            format: self.format,
            size,
            expansion: self.expansion,
            skips_lost: call.port.config.skips_lost,
        })
    }

    pub(super) fn finish_job(&mut self, result: Result<Done, Error>) {
        self.job = None;
        match result {
            Ok(Done::Opened(reader)) => self.reader = Some(reader),
            Ok(Done::Waited) => {}
            Ok(Done::Read(found)) => {
                let since = Instant::now();
                for batch in found.batches {
                    self.ready_bytes += batch.bytes.len();
                    self.ready.push_back(Ready {
                        batch,
                        room: found.room.clone(),
                        since,
                    });
                }
                self.read_to = found.next_offset;
                self.expansion = found.expansion;
                self.is_behind = found.is_behind;
            }
            Err(error) if error.is_loading() => self.is_cold = true,
            Err(error) => self.error = Some(error),
        }
    }

    /// Takes the batches that the limits and the quotas allow. The first batch of a response may exceed the limits.
    pub(super) fn take(&mut self, call: &Call, bytes_max: usize, is_first: bool) -> Option<Bytes> {
        if self.is_throttled {
            return None;
        }
        if self.ready.is_empty() {
            return self.pass_lost_end();
        }
        let bytes_max = bytes_max.min(self.format.bytes_max) as u64;
        let (mut amount, mut count) = (Amount::default(), 0);
        for Ready { batch, .. } in &self.ready {
            let (records, bytes) = (
                amount.records + batch.records,
                amount.bytes + batch.bytes.len() as u64,
            );
            let fits = bytes <= bytes_max && records <= self.format.records_max;
            if !fits && (count > 0 || !is_first) {
                break;
            }
            (amount, count) = (Amount { records, bytes }, count + 1);
        }
        let topic = self.reader.as_ref().filter(|_| count > 0)?.topic();
        // The batches stay here, and the next fetch waits for the quota.
        call.throttle.deliver(&topic.name, amount).ok()?;
        let mut taken = Vec::with_capacity(count);
        for Ready { batch, room, .. } in self.ready.drain(..count) {
            // Only a lean room can be too small.
            let _ = room.map(|it| call.answer.keep(&it, batch.bytes.len()));
            self.ready_bytes -= batch.bytes.len();
            self.offset = batch.next_offset;
            taken.push(batch.bytes);
        }
        if count == 1 {
            taken.pop()
        } else {
            Some(taken.concat().into())
        }
    }

    /// Without an empty batch, a client never reaches the end of a log whose last records are lost. Elsewhere the next record
    /// moves it on, since some clients ignore such a batch.
    fn pass_lost_end(&mut self) -> Option<Bytes> {
        (self.offset < self.read_to && !self.has_more()).then(|| {
            self.offset = self.read_to;
            empty_batch(self.offset)
        })
    }
}
