//! Watches keys. It reads each partition once: up to its end at the start only the present values, and from there all records.
//!
//! A key that changes meanwhile is left out of the values, and comes as a change. So no snapshot has to be held. A watcher scans the
//! log only while it is behind. Otherwise it takes its changes from `feed.rs`.

use std::{sync::LazyLock, time::Duration};

use bytes::Bytes;
use futures::{FutureExt as _, StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use kelda_admission::{Answer, Room};
use kelda_proto::{
    internal::v1::{
        TableResponse,
        table_request::{KeyScan, Question},
    },
    limits::RECORD_BYTES_MAX,
    v1::{self, watch_keys_request::Keys},
};
use kelda_types::{Amount, Offset, PartitionNumber};
use tokio::time::{Instant, timeout_at};

use super::{
    KeyReader,
    backlog::Backlog,
    entry::{Entries, amount},
    feed::{Pattern, Subscription},
    token,
};
use crate::{
    Cost, Error, PartitionReader, TableError, Throttled,
    produce::table_rules::{checked_key, partition_of},
};

/// A stream of watches is silent for at most so long.
pub const WATCH_HEARTBEAT_INTERVAL: Duration = Duration::from_secs(4);
/// Heartbeats are due at multiples of this, so that those of a connection share a write, and all share a timer tick.
const HEARTBEAT_STEP_NANOS: u128 = 250_000_000;
const MESSAGE_BYTES: usize = 256 << 10;
/// The node reads ahead for a watcher that so many passes have overtaken.
const OVERTAKEN_MAX: u8 = 2;

/// The messages for one watcher.
pub struct KeyWatch {
    keys: KeyReader,
    pattern: Pattern,
    cursors: Vec<Cursor>,
    /// Each yields the index of its cursor once that has records to read.
    waiting: FuturesUnordered<BoxFuture<'static, usize>>,
    /// The cursor that is read next. It is not waiting.
    ready: Option<usize>,
    is_current: bool,
    heartbeat_interval: Duration,
    heartbeat_at: Instant,
}

struct Cursor {
    partition: PartitionNumber,
    next: u64,
    /// As `KeyScan.changes_offset`.
    changes: u64,
    /// The partition is current from this offset on.
    current_at: u64,
    /// How many times a pass has moved that offset.
    overtaken: u8,
    source: Source,
}

/// Where a cursor gets its entries, apart from its own scans.
enum Source {
    Log,
    /// It is filled up to `Cursor::current_at`, and then read.
    Backlog(Box<Backlog>),
    Feed(Subscription),
}

impl KeyReader {
    /// The number of partitions that a watch reads.
    pub fn partitions_of(&self, request: &v1::WatchKeysRequest) -> usize {
        match request.keys {
            Some(Keys::Key(_)) => 1,
            _ => self.topic.partition_count() as usize,
        }
    }

    /// Starts or resumes a watch.
    pub async fn watch(
        self,
        request: &v1::WatchKeysRequest,
        heartbeat_interval: Duration,
    ) -> Result<KeyWatch, Error> {
        let (prefix, is_exact) = match &request.keys {
            Some(Keys::Key(key)) => (checked_key("key", Some(key))?, true),
            Some(Keys::Prefix(prefix)) => (checked_key("prefix", Some(prefix))?, false),
            None => (Bytes::new(), false),
        };
        let count = 2 * self.partitions_of(request);
        let saved = token::decode(&self.topic, ("resume_token", &request.resume_token), count)?;
        let only = is_exact.then(|| partition_of(&self.topic, &prefix));
        let id = Some(self.topic.topic.id);
        let readers = self
            .reader
            .readers(&self.proof, id, only.as_slice(), !is_exact);
        let (readers, mut saved) = (readers.await?, saved.chunks(2));
        let cursors = readers.iter();
        let cursors = cursors.map(|it| Cursor::new(it, saved.next(), request.changes_only));
        let cursors: Vec<_> = cursors.collect::<Result<_, _>>()?;
        // A slice would keep the whole request.
        let prefix = Bytes::copy_from_slice(&prefix);
        let mut watch = KeyWatch {
            keys: self,
            pattern: Pattern { prefix, is_exact },
            waiting: FuturesUnordered::new(),
            ready: None,
            is_current: cursors.iter().all(Cursor::is_current),
            cursors,
            heartbeat_interval,
            heartbeat_at: Instant::now(),
        };
        (0..watch.cursors.len()).for_each(|at| watch.wait_for(at));
        Ok(watch)
    }
}

impl KeyWatch {
    /// Waits for the next message, and keeps room for it in `answer`.
    pub async fn next(&mut self, answer: &Answer) -> Result<v1::WatchKeysResponse, Error> {
        let (mut entries, was_current) = (Vec::new(), self.is_current);
        while entries.is_empty()
            && self.is_current == was_current
            && Instant::now() < self.heartbeat_at
            && let Ok((at, room)) = timeout_at(self.heartbeat_at, self.wait_for_turn(answer)).await
        {
            entries = self.read(at, room, answer).await?;
        }
        self.heartbeat_at = next_heartbeat(self.heartbeat_interval);
        let KeyReader { tables, topic, .. } = &self.keys;
        let topic_id = topic.topic.id.0;
        let now = tables.indexed(&topic.topic.name, Some(topic_id)).await?;
        self.cursors.iter_mut().for_each(Cursor::skip);
        let positions = self.cursors.iter();
        let positions = positions.flat_map(|it| [it.next, it.changes.saturating_sub(it.next)]);
        Ok(v1::WatchKeysResponse {
            entries,
            current: self.is_current,
            resume_token: token::encode(topic, positions),
            topic_id,
            schema_version: now.topic.schema_version(),
        })
    }

    /// Waits for records, for the quotas and for memory. Safe to cancel.
    async fn wait_for_turn(&mut self, answer: &Answer) -> (usize, Room) {
        if self.ready.is_none() {
            self.ready = self.waiting.next().await;
        }
        let at = self.ready.expect("each cursor is ready or waits");
        let KeyReader {
            throttle, proof, ..
        } = &self.keys;
        throttle
            .pace_read(proof.name(), Cost::NextRead, &Throttled::default())
            .await;
        (at, answer.reserve(RECORD_BYTES_MAX).await)
    }

    /// Lets a cursor wait for its next turn.
    fn wait_for(&mut self, at: usize) {
        let (cursor, KeyReader { tables, topic, .. }) = (&mut self.cursors[at], &self.keys);
        match cursor.source {
            Source::Log | Source::Backlog(_) if cursor.is_current() => {
                let place = (topic, cursor.partition);
                cursor.source = Source::Feed(tables.subscribe(place, &self.pattern, cursor.next));
            }
            // Without compaction, a watcher gets each record of a key.
            Source::Log if cursor.overtaken >= OVERTAKEN_MAX && topic.config.compact => {
                cursor.source = Source::Backlog(Box::new(Backlog::new(cursor.next)));
            }
            _ => {}
        }
        cursor.skip();
        self.waiting.push(match &cursor.source {
            Source::Feed(it) if it.reaches(cursor.next) => it.changed().map(move |()| at).boxed(),
            _ => std::future::ready(at).boxed(),
        });
    }

    async fn read(
        &mut self,
        at: usize,
        room: Room,
        answer: &Answer,
    ) -> Result<Vec<v1::KeyEntry>, Error> {
        let mut most = self.keys.page(i32::MAX)?;
        most.bytes = most.bytes.min(room.limit(MESSAGE_BYTES) as u64);
        let cursor = &mut self.cursors[at];
        cursor.skip();
        let (next, entries) = (cursor.next, Entries::at_most(cursor.partition, most));
        // The scans are boxed, so that they do not enlarge each idle watch.
        let found = match &cursor.source {
            Source::Feed(it) if it.reaches(next) => it.read(next, entries)?,
            Source::Backlog(it) if it.end >= cursor.current_at => it.read(next, entries),
            Source::Backlog(_) => {
                self.read_ahead(at, room, answer).boxed().await?;
                return Ok(Vec::new());
            }
            Source::Log | Source::Feed(_) => self.scan(at, next, most).boxed().await?,
        };
        let bytes = amount(&found.entries).bytes as usize;
        // Otherwise the next turn reads them again.
        if room.fits(bytes) && self.keys.deliver(&found).is_err() || !answer.keep(&room, bytes) {
            return Ok(Vec::new());
        }
        self.cursors[at].advance(&found);
        self.ready = None;
        self.wait_for(at);
        self.is_current = self.is_current || self.cursors.iter().all(Cursor::is_current);
        Ok(found.entries)
    }

    /// Adds one scan to the backlog of a cursor, which stays ready.
    async fn read_ahead(&mut self, at: usize, room: Room, answer: &Answer) -> Result<(), Error> {
        let source = std::mem::replace(&mut self.cursors[at].source, Source::Log);
        let Source::Backlog(mut backlog) = source else {
            unreachable!("only a cursor with a backlog reads ahead");
        };
        let most = Amount {
            records: u64::MAX,
            bytes: room.limit(MESSAGE_BYTES) as u64,
        };
        let found = self.scan(at, backlog.end, most).await?;
        let cursor = &mut self.cursors[at];
        if backlog.add(&found, room, answer) {
            // An entry may have replaced one that the watcher needs to be current.
            cursor.current_at = cursor.current_at.max(found.end_offset).max(backlog.end);
            cursor.source = Source::Backlog(backlog);
        } else {
            cursor.overtaken = 0;
        }
        Ok(())
    }

    async fn scan(&mut self, at: usize, from: u64, most: Amount) -> Result<TableResponse, Error> {
        let cursor = &self.cursors[at];
        let scan = Question::Scan(KeyScan {
            prefix: self.pattern.prefix.clone(),
            is_exact: self.pattern.is_exact,
            keys_only: false,
            from_offset: from,
            changes_offset: cursor.changes,
            cursor: None,
        });
        let found = self.keys.ask(cursor.partition, scan, most).await?;
        match found.next_offset > from {
            true => Ok(found),
            // A forced recovery has taken back the end of the log.
            false => Err(Error::NotReady),
        }
    }
}

impl Cursor {
    fn new(
        reader: &PartitionReader,
        saved: Option<&[u64]>,
        changes_only: bool,
    ) -> Result<Self, Error> {
        let bounds = reader.bounds();
        let (next, changes) = match saved {
            Some(&[next, values_left]) => (next, next + values_left),
            _ if changes_only => (bounds.end.0, bounds.end.0),
            _ => (bounds.log_start.0, bounds.end.0),
        };
        let horizon = bounds.tombstone_horizon.max(bounds.log_start);
        // The end is lower if a forced recovery has taken back records that the watcher has seen.
        if !(horizon..=bounds.end).contains(&Offset(changes)) {
            return Err(Error::Table(TableError::DeletionsMissed {
                topic: reader.topic().name.clone(),
                partition: reader.partition(),
                offset: Offset(next),
                horizon: horizon.max(Offset(changes)),
            }));
        }
        Ok(Self {
            partition: reader.partition(),
            next,
            changes,
            current_at: bounds.end.0,
            overtaken: 0,
            source: Source::Log,
        })
    }

    fn is_current(&self) -> bool {
        self.next >= self.current_at
    }

    /// Moves past entries that the watcher gets.
    fn advance(&mut self, found: &TableResponse) {
        if !self.is_current() && found.end_offset > self.current_at {
            self.current_at = found.end_offset;
            // Among the present values, any write moves it.
            let is_overtaken = self.next >= self.changes;
            self.overtaken = self.overtaken.saturating_add(is_overtaken.into());
        }
        self.next = found.next_offset;
    }

    /// Moves past the records of other keys that the feed has seen.
    fn skip(&mut self) {
        if let Source::Feed(subscription) = &mut self.source {
            self.next = subscription.skip(self.next);
        }
    }
}

fn next_heartbeat(interval: Duration) -> Instant {
    static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
    let (origin, latest) = (*ORIGIN, Instant::now() + interval);
    latest - Duration::from_nanos_u128((latest - origin).as_nanos() % HEARTBEAT_STEP_NANOS)
}
