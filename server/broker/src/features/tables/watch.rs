//! Watches keys. It reads each partition once: up to its end at the start only the present values, and from there all records.
//!
//! A key that changes meanwhile is left out of the values, and comes as a change. So no snapshot has to be held.

use std::time::Duration;

use bytes::Bytes;
use futures::{FutureExt as _, StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use kelda_admission::{Answer, Room};
use kelda_proto::{
    internal::v1::table_request::{KeyScan, Question},
    limits::RECORD_BYTES_MAX,
    v1::{self, watch_keys_request::Keys},
};
use kelda_types::Offset;
use tokio::time::{Instant, timeout_at};

use super::{KeyReader, entry::amount, token};
use crate::{
    Cost, Error, More, PartitionReader, TableError, Throttled,
    produce::table_rules::{checked_key, partition_of},
};

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(4);
/// A stream keeps a buffer of the size of its largest message.
const MESSAGE_BYTES: usize = 256 << 10;

/// The messages for one watcher.
pub struct KeyWatch {
    keys: KeyReader,
    prefix: Bytes,
    is_exact: bool,
    cursors: Vec<Cursor>,
    /// Each yields the index of its cursor once that has records to read.
    waiting: FuturesUnordered<BoxFuture<'static, Result<usize, Error>>>,
    /// The cursor that is read next. It is not waiting.
    ready: Option<usize>,
    is_current: bool,
    heartbeat_at: Instant,
}

struct Cursor {
    reader: PartitionReader,
    next: u64,
    /// As `KeyScan.changes_offset`.
    changes: u64,
    /// The partition is current from this offset on.
    current_at: u64,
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
    pub async fn watch(self, request: &v1::WatchKeysRequest) -> Result<KeyWatch, Error> {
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
        let cursors = readers.into_iter();
        let cursors = cursors.map(|it| Cursor::new(it, saved.next(), request.changes_only));
        let cursors: Vec<_> = cursors.collect::<Result<_, _>>()?;
        Ok(KeyWatch {
            keys: self,
            // A slice would keep the whole request.
            prefix: Bytes::copy_from_slice(&prefix),
            is_exact,
            waiting: (0..).zip(&cursors).map(|(at, it)| it.wait(at)).collect(),
            ready: None,
            is_current: cursors.iter().all(Cursor::is_current),
            cursors,
            heartbeat_at: Instant::now(),
        })
    }
}

impl KeyWatch {
    /// Waits for the next message, and keeps room for it in `answer`.
    pub async fn next(&mut self, answer: &Answer) -> Result<v1::WatchKeysResponse, Error> {
        let (mut entries, was_current) = (Vec::new(), self.is_current);
        while entries.is_empty()
            && self.is_current == was_current
            && Instant::now() < self.heartbeat_at
            && let Ok(turn) = timeout_at(self.heartbeat_at, self.wait_for_turn(answer)).await
        {
            let (at, room) = turn?;
            entries = self.read(at, &room, answer).await?;
        }
        self.heartbeat_at = Instant::now() + HEARTBEAT_INTERVAL;
        let KeyReader { tables, topic, .. } = &self.keys;
        let topic_id = topic.topic.id.0;
        let now = tables.indexed(&topic.topic.name, Some(topic_id)).await?;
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
    async fn wait_for_turn(&mut self, answer: &Answer) -> Result<(usize, Room), Error> {
        if self.ready.is_none() {
            self.ready = self.waiting.next().await.transpose()?;
        }
        let at = self.ready.expect("each cursor is ready or waits");
        let KeyReader {
            throttle, proof, ..
        } = &self.keys;
        throttle
            .pace_read(proof.name(), Cost::NextRead, &Throttled::default())
            .await;
        Ok((at, answer.reserve(RECORD_BYTES_MAX).await))
    }

    async fn read(
        &mut self,
        at: usize,
        room: &Room,
        answer: &Answer,
    ) -> Result<Vec<v1::KeyEntry>, Error> {
        let cursor = &mut self.cursors[at];
        let scan = Question::Scan(KeyScan {
            prefix: self.prefix.clone(),
            is_exact: self.is_exact,
            keys_only: false,
            from_offset: cursor.next,
            changes_offset: cursor.changes,
            cursor: None,
        });
        let mut most = self.keys.page(i32::MAX)?;
        most.bytes = most.bytes.min(room.limit(MESSAGE_BYTES) as u64);
        let found = self.keys.ask(cursor.reader.partition(), scan, most).await?;
        let bytes = amount(&found.entries).bytes as usize;
        // Otherwise the next turn reads them again.
        if room.fits(bytes) && self.keys.deliver(&found).is_err() || !answer.keep(room, bytes) {
            return Ok(Vec::new());
        }
        if !cursor.is_current() {
            cursor.current_at = cursor.current_at.max(found.end_offset);
        }
        (cursor.next, self.ready) = (found.next_offset, None);
        self.waiting.push(cursor.wait(at));
        self.is_current = self.is_current || self.cursors.iter().all(Cursor::is_current);
        Ok(found.entries)
    }
}

impl Cursor {
    fn new(
        reader: PartitionReader,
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
            reader,
            next,
            changes,
            current_at: bounds.end.0,
        })
    }

    fn is_current(&self) -> bool {
        self.next >= self.current_at
    }

    fn wait(&self, at: usize) -> BoxFuture<'static, Result<usize, Error>> {
        let (reader, more) = (self.reader.clone(), More::behind(Offset(self.next)));
        async move { reader.wait(more).await.map(|_| at) }.boxed()
    }
}
