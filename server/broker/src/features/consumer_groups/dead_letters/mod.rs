//! Dead letters: records of an ordinary topic. The coordinator writes them and remembers which are redriven; the node that a client
//! calls lists, redrives and purges them.
//!
//! Start reading at `format.rs`, then `store.rs`.

mod format;
mod redrive;
mod restored;
mod retry;
mod store;
pub(super) mod write;

use std::{ops::Range, time::Duration};

use futures::FutureExt as _;
use kelda_proto::{
    DEAD_LETTER_SUFFIX,
    v1::{
        DeadLetter, DeadLetterFilter, DeadLetterReason, DescribeRecordRequest,
        DiscardDeadLetterRequest, DiscardDeadLetterResponse, ListDeadLettersRequest,
        ListDeadLettersResponse, OffsetRange, PeekDeadLetterRequest, PeekDeadLetterResponse,
        PurgeDeadLettersRequest, PurgeDeadLettersResponse,
    },
};
use kelda_types::{Amount, Offset, PartitionNumber};
pub(super) use restored::is_same_record;
pub(super) use store::read_letter;
use store::{BYTES_MAX, LETTERS_MAX, Wanted};
use tokio::time::timeout;

use super::ConsumerGroupCaller;
use crate::{Error, may};

const PARTITION: PartitionNumber = PartitionNumber(0);
const PAGE_SIZE_DEFAULT: usize = 100;
/// How long the dead letter of one record is looked for.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(2);

impl ConsumerGroupCaller<may::DescribeGroup> {
    /// A page of dead letters. Checks the fields of the request.
    pub async fn list_dead_letters(
        &self,
        request: ListDeadLettersRequest,
    ) -> Result<ListDeadLettersResponse, Error> {
        self.require_on_dead_letters::<may::Consume>().await?;
        let filter = check_filter(request.filter)?;
        let start = check_offset("start_offset", request.start_offset)?;
        let page_size =
            check_count("page_size", request.page_size, LETTERS_MAX)?.unwrap_or(PAGE_SIZE_DEFAULT);
        let Some(store) = self.store(request.topic_id).await? else {
            return Ok(ListDeadLettersResponse::default());
        };
        let portion = self.throttle.portion(&store.topic.name);
        let wanted = Wanted {
            filter,
            letters_max: page_size.min(portion.records as usize),
            bytes_max: BYTES_MAX.min(portion.bytes as usize),
            whole: false,
        };
        let mut scan = store.scan(start..store.log.end, &wanted).await?;
        let dead_letters: Vec<_> = scan
            .letters
            .into_iter()
            .map(|it| self.with_schema_version(it.message))
            .collect();
        self.count_read(&store.topic.name, &dead_letters)?;
        Ok(ListDeadLettersResponse {
            dead_letters,
            next_offset: scan.rest.next(),
            topic_id: store.topic.id.0,
        })
    }

    /// One dead letter with its whole record.
    pub async fn peek_dead_letter(
        &self,
        request: PeekDeadLetterRequest,
    ) -> Result<PeekDeadLetterResponse, Error> {
        self.require_on_dead_letters::<may::Consume>().await?;
        let missing = |log: &Range<i64>| Error::NoDeadLetter {
            offset: request.offset,
            log_start: Offset(log.start.cast_unsigned()),
            end: Offset(log.end.cast_unsigned()),
        };
        let store = self
            .store(request.topic_id)
            .await?
            .ok_or_else(|| missing(&Range::default()))?;
        let letter = store
            .get(request.offset)
            .await?
            .ok_or_else(|| missing(&store.log))?;
        let dead_letter = Some(self.with_schema_version(letter.message));
        self.count_read(&store.topic.name, dead_letter.as_slice())?;
        Ok(PeekDeadLetterResponse { dead_letter })
    }

    /// The dead letter of a record, if it can be found soon.
    pub(super) async fn find_dead_letter(
        &self,
        record: &DescribeRecordRequest,
    ) -> Option<DeadLetter> {
        let searching = async {
            let source = self
                .gateway
                .lookup
                .find_topic(&record.topic, None)
                .await
                .ok()?;
            let store = self.store(None).await.ok()??;
            // Earlier ones are of a deleted topic of this name.
            let filter = DeadLetterFilter {
                start_time_ms: Some(source.topic.create_time_ms),
                ..DeadLetterFilter::default()
            };
            let wanted = Wanted {
                filter,
                letters_max: LETTERS_MAX,
                bytes_max: BYTES_MAX,
                whole: false,
            };
            let mut rest = store.log.clone();
            while !rest.is_empty() {
                let scan = store.scan(rest, &wanted).await.ok()?;
                let found = scan.letters.into_iter().map(|it| it.message).find(|it| {
                    (&it.source_topic, it.source_partition, it.source_offset)
                        == (&record.topic, record.partition, record.offset)
                });
                if found.is_some() {
                    return found.map(|it| self.with_schema_version(it));
                }
                rest = scan.rest;
            }
            None
        };
        timeout(SEARCH_TIMEOUT, searching.boxed()).await.ok()?
    }

    fn with_schema_version(&self, mut letter: DeadLetter) -> DeadLetter {
        if self.proof.visibility().has_topic(&letter.source_topic) {
            letter.schema_version = self.reader.schema_version(&letter.source_topic);
        }
        letter
    }

    /// Counts an answer for quotas and metrics.
    fn count_read(&self, topic: &str, letters: &[DeadLetter]) -> Result<(), Error> {
        let bytes: usize = letters
            .iter()
            .filter_map(|it| it.record.as_ref())
            .map(format::batch_bytes)
            .sum();
        let amount = Amount {
            records: letters.len() as u64,
            bytes: bytes as u64,
        };
        self.throttle
            .deliver(topic, amount)
            .map_err(|exceeded| self.throttle.refusal(exceeded))
    }
}

impl ConsumerGroupCaller<may::ManageGroup> {
    /// Deletes the oldest dead letters, or all. Checks the fields of the request.
    pub async fn purge_dead_letters(
        &self,
        request: PurgeDeadLettersRequest,
    ) -> Result<PurgeDeadLettersResponse, Error> {
        self.require_on_dead_letters::<may::Manage>().await?;
        let end = check_offset("end_offset", request.end_offset.unwrap_or(i64::MAX))?;
        let Some(mut store) = self.store(request.topic_id).await? else {
            return Ok(PurgeDeadLettersResponse::default());
        };
        // The first dead letter that stays keeps its detached headers.
        let end = match store.get(end).await {
            Err(error) if error.is_corrupt() => end,
            kept => kept?.map_or(end, |it| it.first_offset),
        };
        let (start, end) = (store.log.start, end.min(store.log.end).max(store.log.start));
        let overlap =
            |it: &OffsetRange| (it.end_offset.min(end) - it.start_offset.max(start)).max(0);
        let redriven: i64 = store.redriven.ranges.iter().map(overlap).sum();
        // First: from then on, no retry can begin to need one of them.
        store.redriven = self
            .add_redriven(store.topic.id.0, vec![below(end)])
            .await?;
        store.trim(end).await?;
        Ok(PurgeDeadLettersResponse {
            purged_count: end - start - redriven,
        })
    }

    /// Purges one dead letter, by marking it as redriven. Checks the fields of the request.
    pub async fn discard_dead_letter(
        &self,
        request: DiscardDeadLetterRequest,
    ) -> Result<DiscardDeadLetterResponse, Error> {
        self.require_on_dead_letters::<may::Manage>().await?;
        let offset = request
            .offset
            .ok_or_else(|| Error::invalid("offset", "must be given"))?;
        let offset = check_offset("offset", offset)?;
        let Some(mut store) = self.store(request.topic_id).await? else {
            return Ok(DiscardDeadLetterResponse::default());
        };
        let letter = store.get(offset).await?;
        if let Some(letter) = &letter {
            let range = OffsetRange {
                start_offset: letter.first_offset,
                end_offset: offset + 1,
            };
            store.redriven = self
                .add_redriven(store.topic.id.0, vec![below(store.log.start), range])
                .await?;
        }
        // Also in a repeat, since the first call may have ended before this.
        store.trim(store.log.start).await?;
        Ok(DiscardDeadLetterResponse {
            discarded: letter.is_some(),
        })
    }
}

pub(super) fn topic_name(group: &str) -> String {
    format!("{group}{DEAD_LETTER_SUFFIX}")
}

/// Deleted records are marked as redriven, which joins all ranges among them.
fn below(end_offset: i64) -> OffsetRange {
    OffsetRange {
        start_offset: 0,
        end_offset,
    }
}

fn check_filter(filter: Option<DeadLetterFilter>) -> Result<DeadLetterFilter, Error> {
    let filter = filter.unwrap_or_default();
    match DeadLetterReason::try_from(filter.reason) {
        Ok(_) => Ok(filter),
        Err(_) => Err(Error::invalid(
            "filter.reason",
            "must be a DeadLetterReason",
        )),
    }
}

fn check_offset(field: &str, offset: i64) -> Result<i64, Error> {
    if offset < 0 {
        return Err(Error::invalid(field, "must be 0 or more"));
    }
    Ok(offset)
}

/// `None` stands for the default.
fn check_count(field: &str, count: i32, max: usize) -> Result<Option<usize>, Error> {
    match usize::try_from(count) {
        Ok(0) => Ok(None),
        Ok(count) if count <= max => Ok(Some(count)),
        _ => Err(Error::invalid(
            field,
            format!("must be 1 to {max}, or 0 for the default"),
        )),
    }
}
