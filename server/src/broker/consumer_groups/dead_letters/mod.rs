//! Dead letters: records of an ordinary topic. The coordinator writes them and remembers which are redriven; the node that a client
//! calls lists, redrives and purges them.
//!
//! Start reading at `format.rs`, then `store.rs`.

mod format;
mod redrive;
mod store;
pub(super) mod write;

use std::ops::Range;

use kelda_proto::{
    DEAD_LETTER_SUFFIX,
    v1::{
        DeadLetter, DeadLetterFilter, DeadLetterReason, ListDeadLettersRequest,
        ListDeadLettersResponse, OffsetRange, PeekDeadLetterRequest, PeekDeadLetterResponse,
        PurgeDeadLettersRequest, PurgeDeadLettersResponse,
    },
};
use store::{BYTES_MAX, LETTERS_MAX, Wanted};

use super::ConsumerGroupCaller;
use crate::{
    broker::Error,
    types::{Amount, Offset, PartitionNumber},
};

const PARTITION: PartitionNumber = PartitionNumber(0);
const PAGE_SIZE_DEFAULT: usize = 100;

impl ConsumerGroupCaller {
    /// A page of dead letters. Checks the fields of the request.
    pub async fn list_dead_letters(
        &self,
        request: ListDeadLettersRequest,
    ) -> Result<ListDeadLettersResponse, Error> {
        let filter = check_filter(request.filter)?;
        let start = check_offset("start_offset", request.start_offset)?;
        let page_size =
            check_count("page_size", request.page_size, LETTERS_MAX)?.unwrap_or(PAGE_SIZE_DEFAULT);
        let Some(store) = self.store().await? else {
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
        let dead_letters: Vec<_> = scan.letters.into_iter().map(|it| it.message).collect();
        self.count_read(&store.topic.name, &dead_letters)?;
        Ok(ListDeadLettersResponse {
            dead_letters,
            next_offset: scan.rest.next(),
        })
    }

    /// One dead letter with its whole record.
    pub async fn peek_dead_letter(
        &self,
        request: PeekDeadLetterRequest,
    ) -> Result<PeekDeadLetterResponse, Error> {
        let missing = |log: &Range<i64>| Error::NoDeadLetter {
            offset: request.offset,
            log_start: Offset(log.start.cast_unsigned()),
            end: Offset(log.end.cast_unsigned()),
        };
        let store = self
            .store()
            .await?
            .ok_or_else(|| missing(&Range::default()))?;
        let letter = store
            .get(request.offset)
            .await?
            .ok_or_else(|| missing(&store.log))?;
        let dead_letter = Some(letter.message);
        self.count_read(&store.topic.name, dead_letter.as_slice())?;
        Ok(PeekDeadLetterResponse { dead_letter })
    }

    /// Deletes the oldest dead letters, or all. Checks the fields of the request.
    pub async fn purge_dead_letters(
        &self,
        request: PurgeDeadLettersRequest,
    ) -> Result<PurgeDeadLettersResponse, Error> {
        let end = check_offset("end_offset", request.end_offset.unwrap_or(i64::MAX))?;
        let Some(store) = self.store().await? else {
            return Ok(PurgeDeadLettersResponse::default());
        };
        // The first dead letter that stays keeps its detached headers.
        let end = store.get(end).await?.map_or(end, |it| it.first_offset);
        let (start, end) = (store.log.start, end.min(store.log.end).max(store.log.start));
        let overlap =
            |it: &OffsetRange| (it.end_offset.min(end) - it.start_offset.max(start)).max(0);
        let redriven: i64 = store.redriven.iter().map(overlap).sum();
        store.trim(end).await?;
        if redriven > 0 {
            // This only saves memory at the coordinator, and the next redrive does it, too.
            let _ = self.add_redriven(store.topic.id.0, vec![below(end)]).await;
        }
        Ok(PurgeDeadLettersResponse {
            purged_count: end - start - redriven,
        })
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

fn topic_name(group: &str) -> String {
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
