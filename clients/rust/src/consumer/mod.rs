//! Reading topics: a stream that unpacks batches and resumes by itself.
//!
//! `progress` keeps the positions and knows what a message means; `messages` is one stream; this file opens a new
//! one when it breaks.

mod messages;
mod progress;

use std::sync::Arc;
use std::time::Duration;

use futures::Stream;
use futures::future::BoxFuture;
use kelda_proto::position::Offsets;
use kelda_proto::v1::consume_response::Event as Message;
use kelda_proto::v1::{ConsumeRequest, ConsumeResponse, LogRecord, RecordFormat};

use crate::client::Client;
use crate::credentials::CredentialsVersion;
use crate::error::Error;
use crate::position::{Checkpoint, Position};
use crate::retry::{Patience, pause_for};
use crate::wait::QuotaWait;
use messages::{Messages, Opened};
use progress::Progress;

/// A record that was read.
#[derive(Clone, Debug, PartialEq)]
pub struct ConsumedRecord {
    /// Its offset.
    pub offset: u64,
    /// The record. Its timestamp is filled in with the append time if the producer gave none.
    pub record: LogRecord,
}

/// Where a reader is in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionPosition {
    /// Partition.
    pub partition: u32,
    /// Offset of the next record to come.
    pub next_offset: u64,
    /// Offset behind the newest committed record, as of `end_age` ago. The lag is `end_offset - next_offset`.
    pub end_offset: u64,
    /// How old at most the knowledge of `end_offset` was when the node told it. From a second on it is out of touch with the
    /// partition's leader, and there may be more records.
    pub end_age: Duration,
}

/// What a consumer hears.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// Records of one partition, at least one, in ascending order of offset.
    Records {
        /// Partition.
        partition: u32,
        /// The records.
        records: Vec<ConsumedRecord>,
        /// Offset to resume this partition at, once these records are dealt with.
        next_offset: u64,
        /// Offset behind the newest committed record, as far as is known.
        end_offset: u64,
    },
    /// Nothing new, but all is well.
    Heartbeat {
        /// Where each partition is.
        positions: Vec<PartitionPosition>,
    },
    /// The records in `[from_offset, to_offset)` are not there (any more). An empty gap reports that compaction has dropped
    /// tombstones which the reader has not seen. The holes of a compacted topic are no gaps.
    Gap {
        /// Partition.
        partition: u32,
        /// Where the reader was or was to start.
        from_offset: u64,
        /// Where it goes on.
        to_offset: u64,
    },
    /// Partitions were added to the topic, and are read from their first record on.
    PartitionsAdded {
        /// Where each of them starts.
        positions: Vec<PartitionPosition>,
    },
    /// The end that was asked for is reached: the last event.
    End {
        /// Where each partition ended.
        positions: Vec<PartitionPosition>,
    },
}

/// Reads a topic, event by event. Made by [`Client::consume`]. A [`crate::Reader`] gives single records instead.
///
/// When the stream breaks or falls silent it goes on from the last position, on the next server, as often in a row
/// and for as long as [`crate::Options`] allow: with `follow`, by default for ever. No record is returned twice. If the topic
/// was deleted and created again meanwhile,
/// the consumer ends with the reason `TopicReplaced`, since its positions mean nothing there.
pub struct Consumer {
    client: Client,
    request: ConsumeRequest,
    progress: Progress,
    state: State,
    /// Connections of the last stream, or attempt to open one.
    generation: u64,
    /// The credentials as they were before that.
    credentials: CredentialsVersion,
    patience: Patience,
    throttled: Duration,
    quota_wait: QuotaWait,
    schema_version: i32,
    /// Whether it follows the topic, and has had its first stream.
    is_following: bool,
}

/// It holds all that a cancelled [`Consumer::next`] must not lose.
enum State {
    Opening(BoxFuture<'static, (u64, Result<Opened, Error>)>),
    Open(Box<Messages>),
    Finished,
}

impl Client {
    /// Starts to read a topic. If `request` does not name a format, batches come packed and are unpacked here,
    /// which is the fastest.
    ///
    /// # Errors
    /// Those of the first stream, such as an unknown topic.
    pub async fn consume(&self, mut request: ConsumeRequest) -> Result<Consumer, Error> {
        if request.format() == RecordFormat::Unspecified {
            request.set_format(RecordFormat::Batches);
        }
        request.sparse_batches = request.format() == RecordFormat::Batches;
        request.check_deletions = true;
        let patience = Patience::new(self.options(), format!("the reader of {}", request.topic));
        let left = patience.time_left();
        let mut consumer = Consumer {
            client: self.clone(),
            progress: Progress::new(request.follow),
            state: opening(self.clone(), request.clone(), None, Duration::ZERO, left),
            request,
            generation: 0,
            credentials: self.credentials_version(),
            patience,
            throttled: Duration::ZERO,
            quota_wait: QuotaWait::default(),
            schema_version: 0,
            is_following: false,
        };
        while matches!(consumer.state, State::Opening(_)) {
            if let Err(error) = consumer.advance().await {
                consumer.reopen(error)?;
            }
        }
        if consumer.request.follow {
            consumer.patience.follow(self.options());
            consumer.is_following = true;
        }
        Ok(consumer)
    }
}

impl Consumer {
    /// The next event; nothing behind [`Event::End`] and behind an error. With `follow`, it waits for a removed grant and for new
    /// credentials in their files, as in an outage. If it may not wait, the codes `PermissionDenied` and `Unauthenticated` fail only
    /// this call: the next one tries again at the same position.
    ///
    /// Safe to cancel: an event is either returned or still to come.
    pub async fn next(&mut self) -> Result<Option<Event>, Error> {
        while !matches!(self.state, State::Finished) {
            let event = self.step().await?;
            if matches!(event, Some(Event::End { .. })) {
                self.state = State::Finished;
            }
            if event.is_some() {
                return Ok(event);
            }
        }
        Ok(None)
    }

    /// Where each partition is, in ascending order of partition.
    pub fn positions(&self) -> Vec<PartitionPosition> {
        self.progress.positions()
    }

    /// The position after the last event.
    pub fn position(&self) -> Position {
        let positions = self.positions().into_iter();
        let offsets = positions.map(|it| (it.partition, it.next_offset));
        Position::new(self.progress.topic_id(), offsets)
    }

    /// The same with its tombstone horizons, which a compacted topic needs.
    pub fn checkpoint(&self) -> Checkpoint {
        Checkpoint::new(self.position(), Offsets::clone(&self.progress.horizons))
    }

    /// The events as a stream, which ends where [`Consumer::next`] returns nothing.
    pub fn into_stream(self) -> impl Stream<Item = Result<Event, Error>> + Send + 'static {
        let events = futures::stream::unfold(self, |mut consumer| async move {
            let event = consumer.next().await.transpose()?;
            Some((event, consumer))
        });
        futures::StreamExt::fuse(events)
    }

    /// How long quotas have held its streams back, as of the last event.
    pub fn throttled(&self) -> Duration {
        self.throttled
    }

    /// The newest version of the topic's schema, as of the last records. 0: it has none.
    pub fn schema_version(&self) -> i32 {
        self.schema_version
    }

    pub(crate) fn horizons(&self) -> Arc<Offsets> {
        Arc::clone(&self.progress.horizons)
    }

    pub(crate) fn log_start_offset(&self, partition: u32) -> u64 {
        self.progress.log_start_offset(partition)
    }

    pub(crate) fn is_open(&self) -> bool {
        matches!(self.state, State::Open(_))
    }

    /// Whether it outlasts every outage.
    pub(crate) fn is_endless(&self) -> bool {
        self.patience.is_endless()
    }

    /// As [`Consumer::next`], but it also returns, without an event, when a stream has broken or opened.
    pub(crate) async fn step(&mut self) -> Result<Option<Event>, Error> {
        match self.advance().await {
            Err(error) => self.reopen(error).map(|()| self.progress.ended()),
            event => event,
        }
    }

    /// Takes one step: opens a stream or takes its next message, which may be no event.
    async fn advance(&mut self) -> Result<Option<Event>, Error> {
        match &mut self.state {
            State::Opening(opening) => {
                let (generation, opened) = opening.await;
                self.generation = generation;
                let (messages, started) = opened?;
                self.schema_version = started.schema_version;
                let is_first = !self.progress.has_started();
                self.progress.start(started)?;
                if is_first {
                    self.progress.restore_horizons(&self.request);
                }
                self.progress.stop_early(&self.request);
                self.state = State::Open(messages);
                self.patience.opened();
                Ok(None)
            }
            State::Open(messages) => {
                let message = match self.progress.rest() {
                    Some(rest) => rest,
                    None => messages.next().await?,
                };
                let waited = throttled(&message);
                self.throttled = self.throttled.saturating_add(waited);
                self.quota_wait.note("reader", &self.request.topic, waited);
                if let Some(Message::Records(records)) = &message.event {
                    self.schema_version = records.schema_version;
                }
                let event = self.progress.take(message)?;
                self.patience.progressed();
                Ok(event)
            }
            State::Finished => Ok(None),
        }
    }

    /// Begins to open the next stream at the present positions, or gives up with `error`.
    fn reopen(&mut self, error: Error) -> Result<(), Error> {
        self.state = State::Finished;
        let error = self.client.renew(error, self.credentials);
        self.credentials = self.client.credentials_version();
        let outlasts = self.is_following
            && self.patience.is_endless()
            && self.client.options().may_outlast(&error);
        if self.request.follow && error.is_refusal() && !outlasts {
            let (pause, request) = (self.patience.refused(), self.progress.resume(&self.request));
            let left = self.patience.time_left() + pause;
            self.state = opening(self.client.clone(), request, None, pause, left);
            return Err(error);
        }
        let failed = error.blames_server().then_some(self.generation);
        let asked = error.retry_after();
        let pause = if outlasts {
            self.patience.outlast(error)?
        } else {
            self.patience.pause(error, asked)?
        };
        let request = self.progress.resume(&self.request);
        let left = self.patience.time_left();
        self.state = opening(self.client.clone(), request, failed, pause, left);
        Ok(())
    }
}

/// Opens a stream after `pause`, on other connections than those that have `failed`.
fn opening(
    client: Client,
    request: ConsumeRequest,
    failed: Option<u64>,
    pause: Duration,
    time_left: Duration,
) -> State {
    State::Opening(Box::pin(async move {
        pause_for(pause).await;
        let open = |channel| Messages::open(channel, request);
        let time = time_left.saturating_sub(pause);
        client.open(failed, time, open).await
    }))
}

/// How long a message says that its stream has waited for quotas.
fn throttled(message: &ConsumeResponse) -> Duration {
    let throttled_ms = match &message.event {
        Some(Message::Records(records)) => records.throttled_ms,
        Some(Message::Heartbeat(heartbeat)) => heartbeat.throttled_ms,
        _ => 0,
    };
    Duration::from_millis(u64::try_from(throttled_ms).unwrap_or_default())
}
