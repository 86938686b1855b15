//! The dead letters of a consumer group as one call sees them: the records of the topic, less those that are redriven.

use std::{ops::Range, sync::Arc};

use futures::FutureExt as _;
use kelda_machine::{catalog::Topic, consumer_group::PartitionId};
use kelda_proto::{
    internal::v1::{DamagedRange, Redriven, read_request::Question},
    v1::{DeadLetter, DeadLetterFilter, DeadLetterReason, LogRecord, OffsetRange, StartPosition},
};
use kelda_types::TopicId;
use prost::Message as _;
use tokio::task::yield_now;

use super::{
    PARTITION,
    format::{Letter, Parser},
    topic_name,
};
use crate::{ConsumerGroupCaller, Cost, Error, Page, Reader, TopicAdmin, may};

/// Most dead letters that a scan returns, and their bytes unless it is only one.
pub(super) const LETTERS_MAX: usize = 1000;
pub(super) const BYTES_MAX: usize = 1 << 20;
/// A scan ends after so many reads, of so many records each, however little it has found.
const READS_MAX: usize = 16;
const READ_RECORDS_MAX: usize = 256;

/// See the module.
pub(super) struct Store<'a, P> {
    caller: &'a ConsumerGroupCaller<P>,
    topics: &'a TopicAdmin,
    pub(super) topic: Arc<Topic>,
    /// Start and end of the log.
    pub(super) log: Range<i64>,
    /// As the coordinator said last.
    pub(super) redriven: Redriven,
}

/// What a scan looks for.
pub(super) struct Wanted {
    pub(super) filter: DeadLetterFilter,
    pub(super) letters_max: usize,
    pub(super) bytes_max: usize,
    /// Whether the records keep value and headers.
    pub(super) whole: bool,
}

/// What a scan has found.
#[derive(Default)]
pub(super) struct Scan {
    pub(super) letters: Vec<Letter>,
    /// Offsets of the dead letters that the filter left out.
    pub(super) skipped: Vec<i64>,
    /// The offsets that it has not looked at.
    pub(super) rest: Range<i64>,
    bytes: usize,
}

impl<P: may::OnGroup> ConsumerGroupCaller<P> {
    /// `None` if the topic is missing. Fails unless the consumer group is a queue, and the quotas allow a read.
    pub(super) async fn store(&self, topic_id: Option<u64>) -> Result<Option<Store<'_, P>>, Error> {
        let (lookup, name) = (&self.gateway.lookup, topic_name(self.group()));
        self.throttle.admit(&name, Cost::FirstRead)?;
        let topic = match lookup.find_topic(&name, topic_id.map(TopicId)).await {
            Err(Error::UnknownTopic { .. }) => None,
            found => Some(Arc::clone(&found?.topic)),
        };
        let redriven = self
            .add_redriven(topic.as_ref().map_or(0, |it| it.id.0), Vec::new())
            .await?;
        let Some(topic) = topic else { return Ok(None) };
        let question = Question::Start(StartPosition::default());
        let log = self
            .reader
            .ask_log(&name, partition(&topic), question)
            .boxed()
            .await?;
        Ok(Some(Store {
            topics: &self.gateway.topics,
            caller: self,
            topic,
            log: log.log_start_offset..log.end_offset,
            redriven,
        }))
    }

    /// Marks offsets as redriven, and returns all that are.
    pub(super) async fn add_redriven(
        &self,
        topic_id: u64,
        ranges: Vec<OffsetRange>,
    ) -> Result<Redriven, Error> {
        self.call(&Redriven {
            topic_id,
            ranges,
            needed_offset: None,
        })
        .await
    }
}

/// The record of a dead letter that is back in its queue. Fails as [`Reader::page`].
pub(in crate::consumer_groups) async fn read_letter(
    reader: &Reader,
    group: &str,
    (id, offset): (PartitionId, i64),
) -> Result<LogRecord, Error> {
    let page = reader.page(&topic_name(group), id, offset).await?;
    let mut parser = Parser::default();
    // Detached headers are in one batch with their record, so also in its page.
    let mut parse = |offset| parser.parse(page.records_from(offset).next()?);
    parse(offset - 1);
    parse(offset)
        .and_then(|it| it.message.record)
        .ok_or_else(|| Error::Internal {
            detail: format!("consumer group {group} has no dead letter at offset {offset}"),
        })
}

fn partition(topic: &Topic) -> PartitionId {
    PartitionId {
        topic: topic.id,
        number: PARTITION,
    }
}

impl<P: may::OnGroup> Store<'_, P> {
    /// The first offset from this one on that is neither deleted nor redriven.
    pub(super) fn pending_from(&self, offset: i64) -> i64 {
        let offset = offset.max(self.log.start);
        let ranges = &self.redriven.ranges;
        let next = ranges.get(ranges.partition_point(|it| it.end_offset <= offset));
        next.filter(|it| it.start_offset <= offset)
            .map_or(offset, |it| it.end_offset)
    }

    /// The dead letter at an offset.
    pub(super) async fn get(&self, offset: i64) -> Result<Option<Letter>, Error> {
        let wanted = Wanted {
            filter: DeadLetterFilter::default(),
            letters_max: 1,
            bytes_max: BYTES_MAX,
            whole: true,
        };
        Ok(self
            .scan(offset..offset.saturating_add(1), &wanted)
            .await?
            .letters
            .pop())
    }

    /// The first dead letters among these offsets. It looks at one record at least.
    pub(super) async fn scan(&self, offsets: Range<i64>, wanted: &Wanted) -> Result<Scan, Error> {
        let rest = self.pending_from(offsets.start)..offsets.end.min(self.log.end);
        let (mut scan, mut is_full) = (
            Scan {
                rest,
                ..Scan::default()
            },
            false,
        );
        for _ in 0..READS_MAX {
            if is_full || scan.rest.is_empty() {
                break;
            }
            match self
                .caller
                .reader
                .page(&self.topic.name, partition(&self.topic), scan.rest.start)
                .await
            {
                Ok(page) => is_full = self.read(&page, wanted, &mut scan),
                // The dead letters before the damage come first.
                Err(error) if error.is_corrupt() && !scan.letters.is_empty() => break,
                Err(error) => scan.rest.start = self.pending_from(self.pass(error).boxed().await?),
            }
            // Pages from the cache never wait, and Raft runs on the same threads.
            yield_now().await;
        }
        Ok(scan)
    }

    /// Where a scan goes on after deleted records, or after damaged ones that the consumer group skips.
    async fn pass(&self, error: Error) -> Result<i64, Error> {
        let Some(offsets) = error.damaged() else {
            return Ok(error.deleted().ok_or(error)?.end);
        };
        let damaged = DamagedRange {
            topic_id: self.topic.id.0,
            partition: PARTITION.0,
            start_offset: offsets.start,
            end_offset: offsets.end,
            are_dead_letters: true,
        };
        let is_skipped = self.caller.report_damage(damaged).await?;
        is_skipped.then_some(offsets.end).ok_or(error)
    }

    /// Goes on with a scan, and says whether it is full.
    fn read(&self, page: &Page, wanted: &Wanted, scan: &mut Scan) -> bool {
        let (mut parser, Range { start, end }) = (Parser::default(), scan.rest.clone());
        // Detached headers are in one batch with their record, so also in its page.
        let before = page.records_from(start - 1).take(1);
        let records = before.chain(page.records_from(start).take(READ_RECORDS_MAX));
        for record in records.take_while(|it| it.offset < end) {
            let letter = parser.parse(record);
            if record.offset < scan.rest.start {
                continue;
            }
            if letter.is_some_and(|letter| !scan.add(letter, wanted)) {
                return true;
            }
            scan.rest.start = self.pending_from(record.offset + 1);
        }
        scan.letters.len() >= wanted.letters_max
    }

    /// Deletes the records below an offset, and the redriven ones that follow them, as far as the queue does not need them.
    pub(super) async fn trim(&self, end: i64) -> Result<(), Error> {
        let end = self
            .pending_from(end)
            .min(self.redriven.needed_offset.unwrap_or(i64::MAX));
        if end > self.log.start {
            self.topics
                .trim_at_leader(&self.topic, PARTITION, Some(end))
                .boxed()
                .await?;
        }
        Ok(())
    }
}

impl Scan {
    /// Takes or skips a dead letter. False if it does not fit.
    fn add(&mut self, mut letter: Letter, wanted: &Wanted) -> bool {
        if !selects(&wanted.filter, &letter.message) {
            self.skipped.push(letter.message.offset);
            return true;
        }
        if let Some(record) = letter.message.record.as_mut().filter(|_| !wanted.whole) {
            (record.value, record.headers) = (None, Vec::new());
        }
        self.bytes += letter.message.encoded_len();
        let fits = self.letters.is_empty()
            || (self.letters.len() < wanted.letters_max && self.bytes <= wanted.bytes_max);
        if fits {
            self.letters.push(letter);
        }
        fits
    }
}

fn selects(filter: &DeadLetterFilter, letter: &DeadLetter) -> bool {
    let has_key = || {
        letter
            .record
            .as_ref()
            .is_some_and(|it| it.key == filter.key)
    };
    (filter.reason() == DeadLetterReason::Unspecified || filter.reason == letter.reason)
        && (filter.key.is_none() || has_key())
        && filter
            .start_time_ms
            .is_none_or(|start| letter.dead_time_ms >= start)
        && filter
            .end_time_ms
            .is_none_or(|end| letter.dead_time_ms < end)
}
