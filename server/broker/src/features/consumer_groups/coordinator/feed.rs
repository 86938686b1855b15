//! What a queue needs from the logs: their ends, the keys and times of their records, and its dead letters written.

use std::{
    collections::{BTreeMap, BTreeSet},
    future::pending,
    time::Duration,
};

use futures::{
    FutureExt as _, StreamExt as _,
    future::{AbortHandle, Abortable, BoxFuture, abortable},
    stream::FuturesUnordered,
};
use kelda_machine::{
    catalog::Catalog,
    consumer_group::{Act, ConsumerGroup, Dead, Found, Judged, PartitionId, TAKE_BYTES_MAX},
};
use kelda_proto::{
    batch::{framed_len, queue_fields},
    v1::{DeadLetterReason, ErrorReason},
};
use kelda_types::TopicId;
use tokio::{
    task::yield_now,
    time::{Instant, sleep},
};

use super::{
    filter::{judged, unfiltered},
    running::{Running, State},
};
use crate::{Error, More, PageRecord, PartitionReader, consumer_groups::key_hash};

/// Partitions that are read at a time, beside those that failed the last time or wait for the store.
const READS_AT_ONCE: usize = 8;
/// Records that one read adds to the queue: about a millisecond of work.
const READ_RECORDS_MAX: usize = 1024;
/// Dead letters that are written together.
const DEAD_AT_ONCE: usize = 500;
/// Pause after a failure.
const RETRY: Duration = Duration::from_secs(1);
/// A dead-letter topic that is unavailable for longer counts as one that refuses. Elections and restarts take less.
const OUTAGE_MAX: Duration = Duration::from_secs(60);

/// See the module.
pub(super) struct Feed<'a> {
    running: &'a Running,
    /// The revision of the partitions that are watched.
    revision: Option<u64>,
    watched: BTreeMap<PartitionId, AbortHandle>,
    watches: FuturesUnordered<Abortable<BoxFuture<'a, Watch>>>,
    /// The partitions in `reads` and `retries`.
    reading: BTreeSet<PartitionId>,
    reads: FuturesUnordered<Read<'a>>,
    retries: FuturesUnordered<Read<'a>>,
    last_read: PartitionId,
    /// At most one. It ends with the partition after which the next one begins.
    dead_letters: FuturesUnordered<BoxFuture<'a, PartitionId>>,
    last_dead: PartitionId,
}

type Read<'a> = BoxFuture<'a, (PartitionId, Outcome)>;

enum Outcome {
    Done,
    Failed,
    /// The records of this topic at this offset must come from the store first.
    Cold(String, i64),
}

/// Waits for the start or the end of a log to move.
struct Watch {
    id: PartitionId,
    topic: String,
    /// With what it has seen.
    reader: Option<(PartitionReader, More)>,
}

impl<'a> Feed<'a> {
    pub(super) fn new(running: &'a Running) -> Self {
        Self {
            running,
            revision: None,
            watched: BTreeMap::new(),
            watches: FuturesUnordered::new(),
            reading: BTreeSet::new(),
            reads: FuturesUnordered::new(),
            retries: FuturesUnordered::new(),
            last_read: PartitionId::default(),
            dead_letters: FuturesUnordered::new(),
            last_dead: PartitionId::default(),
        }
    }

    /// Starts what the consumer group needs now.
    pub(super) fn start(&mut self, state: &mut State, catalog: &Catalog) {
        // The next dead letters get their own attempt, and their own patience in an outage.
        if state.dead_letters_refused_from.is_some()
            && self.dead_letters.is_empty()
            && !state.group.has_dead()
        {
            state.dead_letters_refused_from = None;
        }
        let state = &*state;
        let group = &state.group;
        let revision =
            (group.is_queue() && state.is_consumed).then(|| group.revisions().partitions);
        if std::mem::replace(&mut self.revision, revision) != revision {
            // All anew: a partition may have gone and come back, without what was known of its log.
            std::mem::take(&mut self.watched)
                .values()
                .for_each(AbortHandle::abort);
            for (id, topic) in group.partitions().filter(|_| revision.is_some()) {
                self.watch(Watch {
                    id,
                    topic: topic.to_owned(),
                    reader: None,
                });
            }
        }
        // A topic may have thousands of partitions, which come one after the other.
        let (running, mut last) = (self.running, None::<(TopicId, bool)>);
        let mut unread = group.to_read(self.last_read).filter(|(id, topic, _)| {
            last.take_if(|(of, _)| *of != id.topic);
            let check = || (id.topic, running.may_read(state, catalog, topic));
            last.get_or_insert_with(check).1
        });
        while self.reads.len() < READS_AT_ONCE
            && let Some((id, topic, from)) = unread.next()
        {
            if self.reading.insert(id) {
                self.reads
                    .push(read(self.running, id, topic.to_owned(), from).boxed());
                self.last_read = id;
            }
        }
        if self.dead_letters.is_empty() {
            self.start_dead_letters(group);
        }
    }

    fn watch(&mut self, watch: Watch) {
        let id = watch.id;
        let (watching, handle) = abortable(watch.wait(self.running).boxed());
        self.watched.insert(id, handle);
        self.watches.push(watching);
    }

    fn start_dead_letters(&mut self, group: &ConsumerGroup) {
        let mut dead = group.dead(self.last_dead).peekable();
        // The records of one write are read from one log.
        let source = |it: &Dead| {
            (
                it.partition,
                it.letter.map_or(it.partition, |letter| letter.0),
            )
        };
        let Some((id, log)) = dead.peek().map(source) else {
            return;
        };
        let mut bytes = 0;
        let dead = dead.take(DEAD_AT_ONCE).take_while(|it| {
            let fits = bytes < TAKE_BYTES_MAX && source(it) == (id, log);
            bytes += i64::from(it.size_bytes);
            fits
        });
        self.dead_letters
            .push(write_if_allowed(self.running, id, log, dead.collect()).boxed());
    }

    /// Waits until something is done. Safe to cancel.
    pub(super) async fn next(&mut self) {
        // The futures stay in their sets.
        let (id, outcome) = tokio::select! {
            Some(watch) = self.watches.next() => return watch.into_iter().for_each(|it| self.watch(it)),
            Some(last) = self.dead_letters.next() => {
                self.last_dead = last;
                return;
            }
            Some(read) = self.reads.next() => read,
            Some(read) = self.retries.next() => read,
            else => pending().await,
        };
        let running = self.running;
        match outcome {
            Outcome::Done => _ = self.reading.remove(&id),
            Outcome::Failed => self.retries.push(read_again(running, id).boxed()),
            Outcome::Cold(topic, from) => self.retries.push(Box::pin(async move {
                running.reader.load(&topic, id, from, Duration::MAX).await;
                (id, Outcome::Done)
            })),
        }
    }
}

/// The driver polls all that is here, so it need not be woken.
fn tell<T>(running: &Running, news: impl FnOnce(&mut ConsumerGroup) -> T) -> T {
    running.with_state(|state, _| news(&mut state.group))
}

impl Watch {
    async fn wait(mut self, running: &Running) -> Self {
        while let Err(error) = self.try_wait(running).await {
            tell(running, |group| {
                group.set_unreachable(self.id, Some(error.to_string()));
            });
            sleep(RETRY).await;
        }
        self
    }

    async fn try_wait(&mut self, running: &Running) -> Result<(), Error> {
        let reader = match self.reader.take() {
            Some((reader, more)) => {
                reader.wait(more).await?;
                reader
            }
            None => {
                let reader = running
                    .reader
                    .reader_of(&self.topic, self.id)
                    .boxed()
                    .await?;
                tell(running, |group| group.set_unreachable(self.id, None));
                reader
            }
        };
        let bounds = reader.bounds();
        tell(running, |group| {
            group.observe(self.id, bounds.log_start.into()..bounds.end.into());
        });
        // Deleted records must give up their keys and their place in the window.
        let more = More {
            log_start: Some(bounds.log_start),
            ..More::behind(bounds.end)
        };
        self.reader = Some((reader, more));
        Ok(())
    }
}

/// Some records from an offset on, and the bytes of the unmatched ones. A filter looks for no more matches than are `wanted`.
pub(super) async fn find(
    running: &Running,
    (id, topic): (PartitionId, &str),
    from: i64,
    filter: &str,
    wanted: i64,
) -> Result<(Vec<Judged>, u64), Error> {
    if !filter.is_empty() {
        let records_max = wanted.clamp(1, READ_RECORDS_MAX as i64).unsigned_abs();
        let scanning = running
            .reader
            .scan_log(topic, id, filter, from..i64::MAX, records_max);
        let mut scanned = scanning.await?;
        for record in &mut scanned.records {
            running.fit_detail(&mut record.failure);
        }
        let found_bytes = scanned
            .records
            .iter()
            .map(|it| framed_len(it.encoded.len()) as u64);
        let unmatched_bytes = scanned.scanned_bytes.saturating_sub(found_bytes.sum());
        return Ok((judged(scanned, from), unmatched_bytes));
    }
    Ok((find_all(running, (id, topic), from).await?, 0))
}

/// As [`find`], without a filter.
pub(super) async fn find_all(
    running: &Running,
    (id, topic): (PartitionId, &str),
    from: i64,
) -> Result<Vec<Judged>, Error> {
    let page = running.reader.page_at_hand(topic, id, from).await?;
    let records = page.records_from(from).take(READ_RECORDS_MAX);
    Ok(unfiltered(records, from))
}

async fn read(
    running: &Running,
    id: PartitionId,
    topic: String,
    from: i64,
) -> (PartitionId, Outcome) {
    // Pages from the cache never wait, and Raft runs on the same thread. A write that has just begun goes first.
    yield_now().await;
    let (filter, wanted) = tell(running, |group| {
        (group.filter().to_owned(), group.window_left(id))
    });
    let found = find(running, (id, &topic), from, &filter, wanted).await;
    if found.as_ref().is_err_and(Error::is_loading) {
        return (id, Outcome::Cold(topic, from));
    }
    let has_succeeded = running.with_state(|state, catalog| {
        // The grant may have been removed during the read, or since a read that failed.
        let may_read = running.may_read(state, catalog, &topic);
        let group = &mut state.group;
        if !may_read {
            group.set_failure(id, None);
            return true;
        }
        if let Some(damaged) = found.as_ref().err().and_then(Error::damaged) {
            group.note_damage(id, damaged);
            group.set_failure(id, None);
            return group.skips_damaged();
        }
        let failure = match found {
            Ok((found, unmatched_bytes)) => {
                // Without quotas, a scan need not wait for callers.
                if unmatched_bytes > 0 && running.context.quotas.limiter().is_active() {
                    group.charge(&topic, unmatched_bytes);
                }
                group.admit_judged(id, from, &filter, &found);
                None
            }
            Err(error) if error.reason() == ErrorReason::InvalidFilter => {
                group.set_misfit(id, error.to_string());
                return false;
            }
            Err(error) if error.reason() == ErrorReason::TierUnavailable => {
                group.set_failure(id, Some(error.to_string()));
                group.blame_tier(id);
                return false;
            }
            Err(error) => unless_deleted(group, id, &error),
        };
        group.set_failure(id, failure.clone());
        failure.is_none()
    });
    match has_succeeded {
        true => (id, Outcome::Done),
        false => (id, Outcome::Failed),
    }
}

async fn read_again(running: &Running, id: PartitionId) -> (PartitionId, Outcome) {
    sleep(RETRY).await;
    let wanted = tell(running, |group| {
        let wanted = group.to_read(PartitionId::default()).find(|it| it.0 == id);
        wanted.map(|(_, topic, from)| (topic.to_owned(), from))
    });
    let Some((topic, from)) = wanted else {
        tell(running, |group| group.set_failure(id, None));
        return (id, Outcome::Done);
    };
    read(running, id, topic, from).await
}

pub(super) fn found(record: PageRecord<'_>) -> Found {
    let fields = queue_fields(record.encoded);
    Found {
        key: fields.key.map(key_hash),
        size_bytes: record.encoded.len() as u32,
        append_time_ms: record.append_time_ms,
        deliver_at_ms: fields.deliver_at_ms,
        ttl_ms: fields.ttl_ms,
    }
}

/// Skips records that are deleted. Any other error is a failure.
fn unless_deleted(group: &mut ConsumerGroup, id: PartitionId, error: &Error) -> Option<String> {
    let Some(deleted) = error.deleted() else {
        return Some(error.to_string());
    };
    group.observe(id, deleted.end..deleted.end);
    None
}

/// Returns the last partition that has had its turn.
async fn write_if_allowed(
    running: &Running,
    source: PartitionId,
    log: PartitionId,
    dead: Vec<Dead>,
) -> PartitionId {
    // Records that are back from the dead letters are copied within that topic.
    let copied = dead.first().filter(|it| it.letter.is_none());
    let Some(topic) = copied
        .map(|it| &it.topic)
        .filter(|it| !running.may(Act::Copy, it))
    else {
        write_dead_letters(running, log, dead).await;
        return source;
    };
    let failure = format!(
        "no worker may consume the records of topic {topic} any more: grant one that topic and this consumer group by name, or take the topic out of the consumer group"
    );
    tell(running, |group| group.dead_letters_refused(failure));
    sleep(RETRY).await;
    PartitionId::new(source.topic.0, i32::MAX)
}

async fn write_dead_letters(running: &Running, id: PartitionId, mut dead: Vec<Dead>) {
    // Otherwise the next coordinator could deliver a record that has a dead letter.
    running.commit().await;
    let count = dead.len();
    match write_readable(running, id, &mut dead).await {
        Ok(()) => {
            let evicted = dead
                .iter()
                .filter(|it| it.death.reason == DeadLetterReason::Retention)
                .count();
            if evicted > 0 {
                tracing::warn!(
                    consumer_group = running.name,
                    records = evicted,
                    "retention has made dead letters of waiting records: retry them, and raise the topic's retention"
                );
            }
            running.with_state(|state, _| {
                state.dead_letters_refused_from = None;
                state.group.dead_letters_written(Ok(&dead));
            });
            running.commit().await;
            if dead.len() < count && !tell(running, |group| group.skips_damaged()) {
                sleep(RETRY).await;
            }
        }
        // A reset or an earlier transaction has ended one of them, so the next write has others.
        Err(error) if error.reason() == ErrorReason::AlreadySettled => {}
        Err(error) if error.is_hole() => {
            let (offsets, mut holes) =
                (Vec::from_iter(dead.iter().map(|it| it.offset)), Vec::new());
            let topic = dead.first().map_or("", |it| &it.topic);
            running
                .reader
                .find_holes(topic, id, &offsets, &mut holes)
                .boxed()
                .await;
            tell(running, |group| group.drop_compacted(id, &holes));
            running.commit().await;
        }
        Err(error) => {
            if tell(running, |group| unless_deleted(group, id, &error)).is_some() {
                running.with_state(|state, _| note_unwritten(state, &error));
                sleep(RETRY).await;
            }
        }
    }
}

fn note_unwritten(state: &mut State, error: &Error) {
    let reason = error.reason();
    let is_outage = error.retryable()
        && !matches!(
            reason,
            ErrorReason::BacklogFull | ErrorReason::TopicRestoring
        );
    let from = Instant::now()
        + if is_outage {
            OUTAGE_MAX
        } else {
            Duration::ZERO
        };
    let earlier = state.dead_letters_refused_from;
    state.dead_letters_refused_from = Some(earlier.map_or(from, |it| it.min(from)));
    // All who describe the consumer group see this text, and a violation tells what a record holds.
    let failure = match reason {
        ErrorReason::InvalidRecord => {
            "the schema of the dead-letter topic refuses them: delete that schema".to_owned()
        }
        _ => error.to_string(),
    };
    if state.dead_letters_refused_from <= Some(Instant::now()) {
        state.group.dead_letters_refused(failure);
    } else {
        state.group.dead_letters_written(Err(failure));
    }
}

/// Takes damaged records out of `dead`, so that they do not hold up the dead letters of the others.
async fn write_readable(
    running: &Running,
    id: PartitionId,
    dead: &mut Vec<Dead>,
) -> Result<(), Error> {
    let writer = &running.context.dead_letters;
    loop {
        let now_ms = || running.context.wall_ms();
        let written = writer
            .write(&running.reader, &running.name, dead, now_ms)
            .await;
        let Some(damaged) = written.as_ref().err().and_then(Error::damaged) else {
            return written;
        };
        let count = dead.len();
        dead.retain(|it| !damaged.contains(&it.letter.map_or(it.offset, |letter| letter.1)));
        if dead.len() == count {
            return written;
        }
        tell(running, |group| group.note_damage(id, damaged));
    }
}
