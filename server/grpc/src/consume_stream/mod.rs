//! A consume stream: one task that reads the partitions in turn and hands one message at a time to the connection.
//!
//! A partition is in one of two queues, `ready` if it may have something to read and `waiting` if it is at its end
//! or waits for the store, or in none, once it has reached the offset it was to stop at. So a message costs the same whether one partition
//! is read or thousands. The channel to the connection holds one message while the next is read; a slow client fills
//! it, and reading stops.

mod cold;
mod deliver;
mod pieces;
mod plan;
mod read;
mod share;
mod skip;

use std::{collections::VecDeque, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{
    FutureExt as _, StreamExt as _, TryStreamExt as _,
    future::BoxFuture,
    stream::{BoxStream, FuturesUnordered},
};
use kelda_admission::Answer;
use kelda_broker::{
    Bounds, Cost, Error, More, PartitionReader, Proof, Reader, Throttle, Throttled, may,
};
use kelda_proto::v1::{
    ConsumeEnd, ConsumeGap, ConsumeHeartbeat, ConsumePartitionsAdded, ConsumeRequest,
    ConsumeResponse, ConsumeStarted, PartitionPosition, consume_response::Event,
};
use kelda_telemetry::{StreamTrace, Trace};
use kelda_types::Offset;
use plan::{HEARTBEAT_MS_MAX, Plan};
use prost::Message as _;
use tokio::{
    sync::mpsc,
    time::{Instant, sleep_until, timeout, timeout_at},
};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Status};

use super::{
    convert,
    encoded::Encoded,
    status::{status, unread},
};

pub(super) use read::Read;
pub(super) use share::Share;

/// Partitions whose start is looked for at a time: their leaders may have to be asked.
const STARTS_AT_ONCE: usize = 64;

type Message = Result<Vec<Bytes>, Status>;
type Waiting = BoxFuture<'static, Woken>;

/// What a stream waits for.
enum Woken {
    /// There is more in a partition, or it cannot be read any more.
    More(usize, Result<Bounds, Error>),
    /// A partition has waited for the store. It keeps its turn: during a slow round, the cache would drop its records again.
    Loaded(usize),
    /// The topic has more partitions.
    Added(Result<Vec<PartitionReader>, Error>),
}

/// Opens a stream: checks the request, finds where to start, and starts the task.
pub(super) async fn events(
    proof: &Proof<may::Consume>,
    (reader, throttle): (Reader, Throttle),
    stopping: CancellationToken,
    (request, is_legacy): (Request<ConsumeRequest>, bool),
    answer: Arc<Answer>,
    share: Share,
    unread_timeout: Duration,
) -> Result<BoxStream<'static, Result<Bytes, Status>>, Error> {
    let accepts_holes = is_legacy || deliver::accepts_holes(request.metadata());
    let mut plan = Plan::check(request.into_inner())?;
    plan.announces_holes &= !accepts_holes;
    plan.format = plan.format.on_port(is_legacy);
    let named: Vec<_> = plan.partitions.keys().copied().collect();
    share.fit(plan.partition_count(&reader.catalog()))?;
    let finding = Trace::current().span("find start");
    let readers = reader.readers(proof, plan.topic_id, &named, plan.all);
    let readers = readers.await?;
    if let Some(first) = readers.first() {
        first.check_filter(&plan.filter).await?;
    }
    // Some may have been added meanwhile.
    share.fit(readers.len())?;
    let (sender, receiver) = mpsc::channel(1);
    let mut stream = Stream::new(
        plan,
        (sender, Arc::clone(&answer)),
        share,
        reader,
        throttle,
        unread_timeout,
    );
    let starts = readers.into_iter().map(|reader| {
        let start = stream.plan.partitions.get(&reader.partition()).copied();
        (start.unwrap_or(stream.plan.start), reader)
    });
    let skips = stream.plan.skip_damaged;
    // Each future takes kilobytes, so it is made only when its turn comes.
    let mut starts = futures::stream::iter(starts.collect::<Vec<_>>())
        .map(|(start, reader)| async move { (reader.find_start(start, skips).await, reader) })
        .buffered(STARTS_AT_ONCE);
    while let Some((start, reader)) = starts.next().await {
        stream.add(reader, start)?;
    }
    drop(finding);
    stream.plan.slow_down(stream.partitions.len());
    stream.expect_partitions();
    tokio::spawn(
        async move {
            let sender = stream.sender.clone();
            // Reading changes nothing, so the stream may be dropped wherever it is.
            let end = tokio::select! {
                end = stream.run() => end.err(),
                () = stopping.cancelled() => Some(Stopped::Failed(Error::NotReady)),
                () = sender.closed() => None,
            };
            let end = match end {
                Some(Stopped::Failed(error)) => status(&error),
                Some(Stopped::Unread) => unread(),
                Some(Stopped::Left) | None => return,
            };
            // If the client has gone meanwhile, nobody needs to hear of it.
            let _ = sender.send(Err(end)).await;
        }
        .boxed(),
    );
    // The translation for the legacy port has to see the whole message.
    let first = move |pieces: Vec<Bytes>| match is_legacy && pieces.len() > 1 {
        true => pieces.concat().into(),
        false => answer.chain(pieces),
    };
    Ok(ReceiverStream::new(receiver).map_ok(first).boxed())
}

/// Why a stream ended before its end.
enum Stopped {
    Failed(Error),
    /// The client has gone.
    Left,
    /// The client does not read.
    Unread,
}

impl From<Error> for Stopped {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

struct Stream {
    plan: Plan,
    partitions: Vec<Partition>,
    ready: VecDeque<usize>,
    waiting: FuturesUnordered<Waiting>,
    heartbeat_due: Instant,
    unread_timeout: Duration,
    /// Where the next heartbeat goes on, if not each tells of all partitions.
    told: usize,
    /// Those from the start, to be told behind [`ConsumeStarted`].
    gaps: Vec<ConsumeGap>,
    sender: mpsc::Sender<Message>,
    /// Room for what is sent.
    answer: Arc<Answer>,
    share: Share,
    reader: Reader,
    throttle: Throttle,
    throttled: Arc<Throttled>,
    trace: StreamTrace,
}

struct Partition {
    reader: PartitionReader,
    position: Offset,
    /// End of the partition, as far as the stream has seen.
    end: Offset,
    /// Where the stream leaves the partition; `None` with `follow`.
    stop_at: Option<Offset>,
    /// The reader knows that the tombstones before this offset are gone.
    tombstone_horizon: Offset,
    /// The store of tiered topics has failed since its last records.
    is_in_outage: bool,
}

impl Stream {
    /// A stream of no partitions yet.
    fn new(
        plan: Plan,
        (sender, answer): (mpsc::Sender<Message>, Arc<Answer>),
        share: Share,
        reader: Reader,
        throttle: Throttle,
        unread_timeout: Duration,
    ) -> Self {
        Self {
            partitions: Vec::new(),
            ready: VecDeque::new(),
            waiting: FuturesUnordered::new(),
            heartbeat_due: Instant::now() + plan.heartbeat,
            unread_timeout,
            told: 0,
            throttled: Arc::default(),
            trace: StreamTrace::current(),
            gaps: Vec::new(),
            sender,
            answer,
            share,
            reader,
            throttle,
            plan,
        }
    }

    /// Adds a partition at its start.
    fn add(&mut self, reader: PartitionReader, start: Result<Offset, Error>) -> Result<(), Error> {
        let bounds = reader.bounds();
        let position = match start {
            Ok(position) => position,
            Err(error) => {
                let Error::OffsetOutOfRange {
                    offset,
                    log_start,
                    end,
                } = error
                else {
                    return Err(error);
                };
                let (plan, partition) = (&self.plan, reader.partition().0);
                let position = plan.when_out_of_range(partition, log_start, end, error)?;
                self.gaps.push(ConsumeGap {
                    partition,
                    from_offset: offset,
                    to_offset: convert::offset(position),
                    ..ConsumeGap::default()
                });
                position
            }
        };
        let saved = self.plan.horizons.get(&reader.partition()).copied();
        // Otherwise its first read makes a gap of that.
        if !self.plan.allows_gaps() {
            reader.check_deletions(position, saved)?;
        }
        let stop_at = self.plan.stop_at(reader.partition(), bounds.end);
        self.partitions.push(Partition {
            reader,
            position,
            end: bounds.end.max(position),
            tombstone_horizon: saved.unwrap_or(bounds.tombstone_horizon),
            stop_at,
            is_in_outage: false,
        });
        self.schedule(self.partitions.len() - 1);
        Ok(())
    }

    /// Waits, beside all else, for partitions that are added to the topic, if the client wants them.
    fn expect_partitions(&mut self) {
        if let Some(first) = self.partitions.first()
            && self.plan.all
            && self.plan.follow
        {
            let added = first.reader.clone().added_readers(self.partitions.len());
            self.waiting.push(added.map(Woken::Added).boxed());
        }
    }

    /// Goes on with partitions that were added, from their first record on.
    async fn take_added(&mut self, readers: Vec<PartitionReader>) -> Result<(), Stopped> {
        let known = self.partitions.len();
        self.share.fit(known + readers.len())?;
        for reader in readers {
            let start = reader.bounds().log_start;
            self.add(reader, Ok(start))?;
        }
        let positions = self.partitions[known..].iter_mut().map(position);
        let positions = positions.collect();
        self.send(Event::PartitionsAdded(ConsumePartitionsAdded { positions }))
            .await?;
        self.expect_partitions();
        Ok(())
    }

    /// Sends everything there is, and with `follow` everything there will be.
    async fn run(&mut self) -> Result<(), Stopped> {
        let started = ConsumeStarted {
            positions: self.positions(),
            heartbeat_interval_ms: i32::try_from(self.plan.heartbeat.as_millis())
                .unwrap_or(HEARTBEAT_MS_MAX),
            filtered: !self.plan.filter.is_empty(),
            schema_version: self.reader.schema_version(&self.plan.topic),
            // A topic has partitions.
            topic_id: self
                .partitions
                .first()
                .map_or(0, |it| it.reader.topic().id.0),
        };
        self.send(Event::Started(started)).await?;
        for gap in std::mem::take(&mut self.gaps) {
            self.send(Event::Gap(gap)).await?;
        }
        self.count_request().await?;
        while let Some(index) = self.next_ready().await? {
            self.read(index).await?;
            if Instant::now() >= self.heartbeat_due {
                self.heartbeat().await?;
            }
        }
        let positions = self.positions();
        self.send(Event::End(ConsumeEnd { positions })).await
    }

    /// Waits until the quotas allow the stream, whether it has anything to read or not.
    async fn count_request(&mut self) -> Result<(), Stopped> {
        let (throttle, throttled) = (self.throttle.clone(), Arc::clone(&self.throttled));
        let topic = self.plan.topic.clone();
        let mut allowed = Box::pin(throttle.pace_read(&topic, Cost::FirstRead, &throttled));
        while timeout_at(self.heartbeat_due, &mut allowed).await.is_err() {
            self.heartbeat().await?;
        }
        Ok(())
    }

    /// Puts a partition into the queue where it belongs, if it is to be read further.
    fn schedule(&mut self, index: usize) {
        let partition = &mut self.partitions[index];
        partition.is_in_outage = false;
        let position = partition.position;
        if partition.is_done() {
            return;
        }
        let Bounds { log_start, end, .. } = partition.reader.bounds();
        if position < end || position < log_start {
            self.ready.push_back(index);
            return;
        }
        let reader = partition.reader.clone();
        let more = More::behind(position);
        let waiting = async move { Woken::More(index, reader.wait(more).await) };
        self.waiting.push(waiting.boxed());
    }

    /// The next partition with something to read; `None` once all have been left.
    async fn next_ready(&mut self) -> Result<Option<usize>, Stopped> {
        // Those that have come to wait for their turn get it even if one never runs dry, and the other way round.
        while let Some(Some(woken)) = self.waiting.next().now_or_never() {
            self.wake(woken).await?;
        }
        let _waiting = self.ready.is_empty().then(|| self.trace.between("wait"));
        while self.ready.is_empty() {
            // Both branches only wait.
            tokio::select! {
                woken = self.waiting.next() => match woken {
                    Some(woken) => self.wake(woken).await?,
                    None => return Ok(None),
                },
                () = sleep_until(self.heartbeat_due) => self.heartbeat().await?,
            }
        }
        Ok(self.ready.pop_front())
    }

    async fn wake(&mut self, woken: Woken) -> Result<(), Stopped> {
        match woken {
            Woken::More(index, more) => {
                more?;
                self.ready.push_back(index);
            }
            Woken::Loaded(index) => self.ready.push_front(index),
            Woken::Added(readers) => self.take_added(readers?).await?,
        }
        Ok(())
    }

    /// Reads from a partition, sends what is there, and queues the partition again.
    async fn read(&mut self, index: usize) -> Result<(), Stopped> {
        // Only what the client takes is read.
        drop(self.slot().await?);
        let parent = self.trace.next_message();
        let span = parent.messaging("receive", &self.plan.topic);
        let number = self.partitions[index].reader.partition();
        let span = span.with_text("messaging.destination.partition.id", &number);
        let trace = span.trace();
        let read = Read::next(self, index);
        let mut reading = Box::pin(trace.span("read").around(read.run()));
        // A read that takes long does not stop the heartbeat, and the heartbeat not the read, which holds what others wait
        // for: it is sent at once or left out.
        let outgoing = loop {
            tokio::select! {
                biased;
                outgoing = &mut reading => break outgoing,
                () = sleep_until(self.heartbeat_due) => {
                    self.heartbeat_due = Instant::now() + self.plan.heartbeat;
                    if self.sender.capacity() > 0 {
                        self.heartbeat().now_or_never().transpose()?;
                    }
                }
            }
        };
        drop(reading);
        let outgoing = match outgoing {
            Ok(outgoing) => outgoing,
            Err(error) if error.is_loading() || error.is_tier_outage() => {
                return self.wait_for_store(index, error);
            }
            Err(error) => {
                let gap = self.partitions[index].skip(&self.plan, error)?;
                self.schedule(index);
                return self.send(Event::Gap(gap)).await;
            }
        };
        let count = outgoing.iter().map(|it| it.amount.records).sum();
        let _span = span.with_number("messaging.batch.message_count", count);
        let _delivering = trace.span("deliver");
        for message in outgoing {
            self.deliver_records(index, message).await?;
        }
        self.schedule(index);
        Ok(())
    }

    async fn heartbeat(&mut self) -> Result<(), Stopped> {
        let turn = self.plan.turn(self.told, self.partitions.len());
        let told = turn.end;
        let positions = self.partitions[turn].iter_mut().map(position).collect();
        let heartbeat = ConsumeHeartbeat {
            positions,
            throttled_ms: self.throttled.take_ms(),
        };
        self.send(Event::Heartbeat(heartbeat)).await?;
        // Not before: one that cannot be sent at once may be left out.
        self.told = told;
        Ok(())
    }

    fn positions(&mut self) -> Vec<PartitionPosition> {
        self.partitions.iter_mut().map(position).collect()
    }

    /// Sends a message without records.
    async fn send(&mut self, event: Event) -> Result<(), Stopped> {
        let message = ConsumeResponse { event: Some(event) };
        self.answer.hold(message.encoded_len()).await;
        self.deliver(vec![Encoded::from(message).framed()], true)
            .await
    }

    /// Delivers a message to the connection, when that has taken the one before it.
    async fn deliver(
        &mut self,
        pieces: Vec<Bytes>,
        replaces_heartbeat: bool,
    ) -> Result<(), Stopped> {
        self.slot().await?.send(Ok(pieces));
        if replaces_heartbeat {
            self.heartbeat_due = Instant::now() + self.plan.heartbeat;
        }
        Ok(())
    }

    /// Waits for room in the channel to the connection, as long as the client reads.
    async fn slot(&mut self) -> Result<mpsc::OwnedPermit<Message>, Stopped> {
        loop {
            let sent = self.answer.pieces_sent();
            let waited = timeout(self.unread_timeout, self.sender.clone().reserve_owned()).await;
            if let Ok(slot) = waited {
                return slot.map_err(|_| Stopped::Left);
            }
            if self.answer.pieces_sent() == sent {
                return Err(Stopped::Unread);
            }
        }
    }
}

fn position(partition: &mut Partition) -> PartitionPosition {
    let bounds = partition.reader.bounds();
    partition.end = partition.end.max(bounds.end);
    PartitionPosition {
        partition: partition.reader.partition().0,
        next_offset: convert::offset(partition.position),
        end_offset: convert::offset(partition.end),
        end_age_ms: convert::milliseconds(partition.reader.age()),
        tombstone_horizon: convert::offset(partition.tombstone_horizon),
        log_start_offset: convert::offset(bounds.log_start),
    }
}

#[cfg(test)]
mod tests;
