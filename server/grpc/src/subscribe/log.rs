//! The records of a member in the mode LOG: its partitions are read in turn, as those of a consume stream. One that fails is tried
//! again by itself, and the others go on.

use std::{
    collections::{BTreeMap, VecDeque},
    ops::Range,
    sync::Arc,
    time::Duration,
};

use futures::{
    FutureExt as _, StreamExt as _,
    future::{AbortHandle, Abortable, BoxFuture, abortable},
    stream::FuturesUnordered,
};
use kelda_broker::{ConsumerGroupCaller, Cost, Error, More, PartitionReader};
use kelda_machine::consumer_group::PartitionId;
use kelda_proto::{
    internal::v1::{DamagedRange, StallReport},
    v1::{
        AssignedPartition, Credit, GroupGap, GroupOffset, GroupRecords, StallReason,
        SubscribeAssign, SubscribeRevoke, subscribe_response::Event,
    },
};
use kelda_types::Offset;
use tokio::time::{Instant, sleep};

use super::{
    Context, Slot,
    filtering::Filtering,
    outbox::Outbox,
    stalls::{Headway, report},
};
use crate::{
    consume_stream::{Read, Share},
    convert::{Format, READ_BYTES_DEFAULT},
    encoded::CONSUMED_RECORDS,
    records::{Outgoing, Wanted},
};

/// Pause before a partition is opened again.
const RETRY: Duration = Duration::from_millis(250);
/// Pause before damaged records are tried again.
const DAMAGE_RETRY: Duration = Duration::from_secs(1);
/// A partition's turn may take so many records of any credit: smaller reads cost more per record.
const TURN_RECORDS_MIN: u64 = 500;

/// A partition in the epoch of its assignment.
type Key = (PartitionId, u64);
type Waiting = BoxFuture<'static, (Key, Woken)>;

enum Woken {
    /// The partition is open or has more records, or why not.
    Opened(Result<PartitionReader, Error>),
    /// The consumer group skips these damaged records.
    Skipped(Range<i64>),
    /// The coordinator has heard that the filter fails.
    Parked,
    /// It has waited for the store, and keeps its turn: during a slow round, the cache would drop its records again.
    Loaded(PartitionReader),
}

pub(super) struct LogFeed {
    context: Context,
    pub(super) caller: Arc<ConsumerGroupCaller>,
    format: Format,
    share: Share,
    pub(super) filtering: Filtering,
    /// `None` until the member is told its first assignment.
    topic_ids: Option<BTreeMap<String, u64>>,
    pub(super) partitions: BTreeMap<Key, Partition>,
    /// Since when the member has records, and does nothing.
    pub(super) owing_since: Option<Instant>,
    has_parked: bool,
    /// A partition that is neither revoked nor parked is in one of these three.
    waiting: FuturesUnordered<Abortable<Waiting>>,
    ready: VecDeque<(Key, PartitionReader)>,
    reading: Slot<(Key, Result<Vec<Outgoing>, Error>)>,
}

pub(super) struct Partition {
    pub(super) topic: String,
    /// `None`: the oldest record.
    position: Option<Offset>,
    /// It stays after a failure, for what it has seen.
    reader: Option<PartitionReader>,
    is_open: bool,
    waiting: Option<AbortOnDrop>,
    pub(super) failure: Option<Error>,
    pub(super) is_revoked: bool,
    pub(super) headway: Headway,
}

struct AbortOnDrop(AbortHandle);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

fn key_of(assigned: &AssignedPartition) -> Key {
    (
        PartitionId::new(assigned.topic_id, assigned.partition),
        assigned.epoch,
    )
}

impl Partition {
    fn new(assigned: &AssignedPartition) -> Self {
        Self {
            topic: assigned.topic.clone(),
            position: assigned.offset.map(|offset| Offset(offset.unsigned_abs())),
            reader: None,
            is_open: false,
            waiting: None,
            failure: None,
            is_revoked: false,
            headway: Headway::default(),
        }
    }

    /// Log start, position and end, as far as the stream has seen.
    pub(super) fn offsets(&self) -> Option<[i64; 3]> {
        let (bounds, position) = (self.reader.as_ref()?.bounds(), self.position?);
        Some([bounds.log_start, position, bounds.end.max(position)].map(i64::from))
    }
}

impl LogFeed {
    pub(super) fn new(
        context: Context,
        caller: ConsumerGroupCaller,
        format: Format,
        share: Share,
        filtering: Filtering,
    ) -> Self {
        Self {
            context,
            caller: Arc::new(caller),
            format,
            share,
            filtering,
            topic_ids: None,
            partitions: BTreeMap::new(),
            owing_since: None,
            has_parked: false,
            waiting: FuturesUnordered::new(),
            ready: VecDeque::new(),
            reading: Slot::default(),
        }
    }

    /// Tells the member what has changed. Partitions that stay are not touched.
    pub(super) fn reassign(
        &mut self,
        assign: SubscribeAssign,
        mut revoke: SubscribeRevoke,
        outbox: &mut Outbox,
    ) -> Result<(), Error> {
        self.share.fit(assign.partitions.len())?;
        let mut old = std::mem::take(&mut self.partitions);
        let mut has_changed = self.topic_ids.is_none();
        for assigned in &assign.partitions {
            let key = key_of(assigned);
            let kept = old.remove(&key);
            let is_new = kept.is_none();
            self.partitions
                .insert(key, kept.unwrap_or_else(|| Partition::new(assigned)));
            if is_new {
                has_changed = true;
                self.wait(key);
            } else if let Some(offset) = assigned.offset {
                // A transaction may have committed it.
                self.note_committed(key, offset);
            }
        }
        for key in old.keys() {
            self.filtering.unreported.forget(*key);
        }
        if has_changed || !old.is_empty() {
            self.topic_ids = Some(
                assign
                    .partitions
                    .iter()
                    .map(|it| (it.topic.clone(), it.topic_id))
                    .collect(),
            );
            outbox.add(Event::Assign(assign));
        }
        revoke.partitions.retain(|revoked| {
            let Some(partition) = self.active(key_of(revoked)) else {
                return false;
            };
            (partition.is_revoked, partition.waiting, partition.failure) = (true, None, None);
            true
        });
        if !revoke.partitions.is_empty() {
            outbox.add(Event::Revoke(revoke));
        }
        self.ready
            .retain(|(key, _)| self.partitions.get(key).is_some_and(|it| !it.is_revoked));
        Ok(())
    }

    fn active(&mut self, key: Key) -> Option<&mut Partition> {
        self.partitions.get_mut(&key).filter(|it| !it.is_revoked)
    }

    /// Lets a partition wait until it is open, and then until it has records.
    fn wait(&mut self, key: Key) {
        let caller = Arc::clone(&self.caller);
        let Some(partition) = self.active(key) else {
            return;
        };
        let waiting = match (partition.reader.clone(), partition.position) {
            (Some(reader), Some(behind)) if partition.is_open => {
                let bounds = reader.bounds();
                if behind < bounds.end {
                    return self.ready.push_back((key, reader));
                }
                partition.failure = None;
                async move {
                    let more = reader.wait(More::behind(behind)).await;
                    (key, Woken::Opened(more.map(|_| reader)))
                }
                .boxed()
            }
            _ => {
                let (topic, has_failed) = (partition.topic.clone(), partition.failure.is_some());
                async move {
                    if has_failed {
                        sleep(RETRY).await;
                    }
                    (key, Woken::Opened(caller.reader_of(&topic, key.0).await))
                }
                .boxed()
            }
        };
        self.wait_for(key, waiting);
    }

    fn wait_for(&mut self, key: Key, waiting: Waiting) {
        if let Some(partition) = self.active(key) {
            let (waiting, handle) = abortable(waiting);
            partition.waiting = Some(AbortOnDrop(handle));
            self.waiting.push(waiting);
        }
    }

    /// The next ready partition that the quotas allow. The others wait aside, so that the quota of one topic stops no other.
    fn next_allowed(&mut self) -> Option<(Key, PartitionReader)> {
        loop {
            let ((key, reader), context) = (self.ready.pop_front()?, self.context.clone());
            let mut pacing = Box::pin(async move {
                context
                    .throttle
                    .pace_read(&reader.topic().name, Cost::NextRead, &context.throttled)
                    .await;
                reader
            });
            match (&mut pacing).now_or_never() {
                Some(reader) => return Some((key, reader)),
                None => self.wait_for(
                    key,
                    pacing
                        .map(move |reader| (key, Woken::Opened(Ok(reader))))
                        .boxed(),
                ),
            }
        }
    }

    pub(super) fn start(&mut self, credit: Credit) {
        if self.reading.is_free()
            && self.filtering.allows_reading()
            && let Some((key, partition)) = self.next_allowed()
        {
            let Context {
                reader,
                throttle,
                answer,
                throttled,
                ..
            } = self.context.clone();
            // A member that works on its partitions in parallel needs records of each.
            let records = credit.records.unsigned_abs();
            let turn = (records / self.partitions.len() as u64).max(TURN_RECORDS_MIN);
            let wanted = Wanted {
                format: self.format,
                from: self.partitions[&key].position.unwrap_or_default(),
                to: Offset(u64::MAX),
                field: CONSUMED_RECORDS,
                bytes_max: credit.bytes.min(READ_BYTES_DEFAULT as i64) as usize,
                in_all: 0,
                records_max: records.min(turn),
            };
            let read = Read {
                partition,
                wanted,
                tombstone_horizon: None,
                filter: Arc::clone(&self.filtering.filter),
                is_for_member: true,
                throttled,
                answer,
                reader,
                throttle,
            };
            self.reading.start(read.run().map(move |read| (key, read)));
        }
    }

    /// Waits until a partition is open, has records, or was read. Safe to cancel.
    pub(super) async fn next(&mut self, outbox: &mut Outbox) {
        // The futures stay where they are.
        let (key, done) = tokio::select! {
            Some(woken) = self.waiting.next() => match woken {
                Ok((key, Woken::Opened(reader))) => (key, reader.map(|reader| self.opened(key, reader))),
                Ok((key, Woken::Skipped(damaged))) => return self.skip(key, damaged, true, outbox),
                Ok((key, Woken::Loaded(reader))) => return self.ready.push_front((key, reader)),
                Ok((key, Woken::Parked)) => return self.parked(key),
                Err(_) => return,
            },
            (key, read) = self.reading.done() => (key, read.map(|read| self.send(key, read, outbox))),
            () = self.filtering.wait() => return,
        };
        let done = done.map_err(|error| self.filtering.redact(error));
        if let (Err(error), Some(partition)) = (done, self.active(key)) {
            if error.is_loading()
                && let (Some(reader), Some(at)) = (partition.reader.clone(), partition.position)
            {
                let loading = async move {
                    reader.load(at).await;
                    (key, Woken::Loaded(reader))
                };
                return self.wait_for(key, loading.boxed());
            }
            if let Error::FilterFailed { offset, .. } = error {
                partition.failure = Some(error);
                return self.park(key, offset);
            }
            if let Some(deleted) = error.deleted() {
                return self.skip(key, deleted, false, outbox);
            }
            if let Some(damaged) = error.damaged() {
                let from = partition.position.map_or(damaged.start, i64::from);
                partition.failure = Some(error);
                return self.wait_at_damage(key, from..damaged.end);
            }
            (partition.is_open, partition.failure) = (false, Some(error));
        }
        self.wait(key);
    }

    /// Goes on after these records, and tells the member.
    fn skip(&mut self, key: Key, offsets: Range<i64>, damaged: bool, outbox: &mut Outbox) {
        if let Some(partition) = self.active(key) {
            partition.position = Some(Offset(offsets.end.unsigned_abs()));
            partition.failure = None;
            outbox.add(Event::Gap(GroupGap {
                topic: partition.topic.clone(),
                partition: key.0.number.0,
                from_offset: offsets.start,
                to_offset: offsets.end,
                damaged,
            }));
        }
        self.wait(key);
    }

    /// Asks the coordinator whether to skip. If not, or without an answer, the records are read again after a pause.
    fn wait_at_damage(&mut self, key: Key, offsets: Range<i64>) {
        let caller = Arc::clone(&self.caller);
        let topic = self.partitions[&key].topic.clone();
        let damaged = DamagedRange {
            topic_id: key.0.topic.0,
            partition: key.0.number.0,
            start_offset: offsets.start,
            end_offset: offsets.end,
            are_dead_letters: false,
        };
        let waiting = async move {
            if caller.report_damage(damaged).await == Ok(true) {
                return (key, Woken::Skipped(offsets));
            }
            sleep(DAMAGE_RETRY).await;
            (key, Woken::Opened(caller.reader_of(&topic, key.0).await))
        };
        self.wait_for(key, waiting.boxed());
    }

    /// Reads no further in a partition, since the filter fails on this record.
    fn park(&mut self, key: Key, offset: i64) {
        let (caller, topic) = (Arc::clone(&self.caller), &self.partitions[&key].topic);
        let stall = StallReport {
            schema_version: self.context.reader.schema_version(topic),
            ..report(key.0, StallReason::Filter, offset)
        };
        let reporting = async move { caller.report_stalls(vec![stall]).await };
        self.wait_for(key, reporting.map(move |()| (key, Woken::Parked)).boxed());
    }

    fn parked(&mut self, key: Key) {
        self.has_parked = true;
        if let Some(partition) = self.active(key) {
            partition.headway.is_parked = true;
        }
    }

    /// Fails when it is time to end the stream for its filter.
    pub(super) fn check_filter(&mut self) -> Result<(), Error> {
        if self.has_parked
            && let Some(error) = self.final_failure()
        {
            self.has_parked = false;
            self.filtering.fail(error);
        }
        self.filtering.check()
    }

    fn opened(&mut self, key: Key, reader: PartitionReader) {
        if let Some(partition) = self.active(key) {
            partition.position.get_or_insert(reader.bounds().log_start);
            (partition.reader, partition.is_open) = (Some(reader), true);
        }
    }

    fn send(&mut self, key: Key, read: Vec<Outgoing>, outbox: &mut Outbox) {
        let Some(partition) = self.partitions.get_mut(&key).filter(|it| !it.is_revoked) else {
            return self.context.answer.shrink_to(0);
        };
        partition.failure = None;
        for message in read {
            let from = partition.position.replace(message.next_offset);
            let (from, next_offset) = (from.unwrap_or_default().into(), message.next_offset.into());
            if !self.filtering.filter.is_empty() {
                let unreported = &mut self.filtering.unreported;
                unreported.scanned(key, from..next_offset, &message.matches);
            }
            if message.amount.records == 0 {
                continue;
            }
            let first_offset = message.first_offset.unwrap_or(from);
            let end = message.matches.last().map_or(next_offset, |it| it + 1);
            partition.headway.sent(first_offset, end);
            let event = GroupRecords {
                topic: partition.topic.clone(),
                partition: key.0.number.0,
                topic_id: key.0.topic.0,
                epoch: key.1,
                batches: message.batches,
                first_offset,
                next_offset,
                schema_version: self.context.reader.schema_version(&partition.topic),
                credit: Some(Credit {
                    records: message.amount.records.cast_signed(),
                    bytes: message.amount.bytes.cast_signed(),
                }),
                ..GroupRecords::default()
            };
            outbox.add_records(event, message.records);
        }
    }

    /// Notes a commit of the member. Returns whether the stream has seen that its offset is within the log.
    pub(super) fn note_commit(&mut self, offset: &GroupOffset) -> bool {
        let topic_id = self
            .topic_ids
            .as_ref()
            .and_then(|ids| ids.get(&offset.topic))
            .filter(|id| offset.topic_id.is_none_or(|it| it == **id));
        let key = topic_id.map(|id| (PartitionId::new(*id, offset.partition), offset.epoch));
        let offsets = key.and_then(|key| {
            self.note_committed(key, offset.offset);
            self.partitions.get(&key)?.offsets()
        });
        offsets.is_some_and(|[start, _, end]| (start..=end).contains(&offset.offset))
    }

    fn note_committed(&mut self, key: Key, offset: i64) {
        self.filtering.unreported.committing(key, offset);
        if let Some(partition) = self.partitions.get_mut(&key) {
            partition.headway.committed(offset);
        }
    }

    pub(super) fn has_lag(&self) -> bool {
        !self.ready.is_empty()
    }
}
