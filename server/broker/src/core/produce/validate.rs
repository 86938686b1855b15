//! Turns a produce's content into checked batches, one a partition.

use std::{collections::BTreeMap, sync::Arc};

use bytes::{Bytes, BytesMut};
use kelda_admission::Client;
use kelda_machine::{catalog::home, topic_config::Effective};
use kelda_proto::{
    batch::{self, Rules},
    internal::v1::IdempotencyStamp,
    limits::{BATCH_BYTES_MAX, DELAY_MS_MAX},
    partitioner::partition_for_key,
    v1,
};
use kelda_types::PartitionNumber;
use prost::Message;

use super::traced::Contexts;
use crate::{
    Content, Error,
    blocking::{Decompression, run_blocking},
    directory::TopicHandle,
    log::pending::{Checked, Origin},
    validation::checker::Checker,
};

/// Batches up to this size are copied out of the buffer they arrived in: a slice of it would keep all of it.
const COPY_BYTES_MAX: usize = 16 << 10;
/// Larger batches are checked off the runtime's threads, as decompressing always is.
pub(super) const INLINE_CHECK_BYTES_MAX: usize = 1 << 20;
/// The same for records that came as messages: those are still to be placed and packed.
const INLINE_RECORDS_MAX: usize = 4096;

/// A checked batch for one partition.
#[derive(Debug)]
pub(crate) struct PartitionBatch {
    pub(crate) partition: PartitionNumber,
    pub(crate) batch: Checked,
    /// Which records of the request these are; empty: all.
    pub(crate) record_indexes: Vec<u32>,
}

/// How the records of a produce find their partitions.
#[derive(Clone, Copy)]
pub(super) struct Spread {
    pub(super) partition: Option<PartitionNumber>,
    /// With one, every node chooses the same partitions, whichever number of them it knows.
    pub(super) stamp: Option<IdempotencyStamp>,
    pub(super) origin: Origin,
}

impl Spread {
    fn unkeyed(&self, topic: &TopicHandle, bytes: usize) -> PartitionNumber {
        self.stamp.as_ref().map_or_else(
            || topic.unkeyed.choose(topic.partition_count(), bytes),
            home,
        )
    }
}

pub(super) fn rules(config: &Effective) -> Rules {
    Rules {
        record_bytes_max: config.record_bytes_max,
        batch_bytes_max: config.batch_bytes_max,
        ..Rules::default()
    }
}

/// Checks `content` and splits it by partition, in ascending order of partition. `checker` sees the values of a packed batch.
pub(super) async fn partition_batches(
    topic: &Arc<TopicHandle>,
    spread: Spread,
    content: Content,
    decompression: &Decompression,
    client: &Client,
    contexts: &mut Contexts,
    checker: &mut Option<Box<Checker>>,
) -> Result<Vec<PartitionBatch>, Error> {
    let mut rules = rules(&topic.config);
    if spread.origin == Origin::Node {
        // The first node has judged the bytes that the client sent. A batch that it has converted may have more.
        rules.batch_bytes_max = BATCH_BYTES_MAX;
    }
    match content {
        Content::Batch(packed) => {
            let partition = spread
                .partition
                .unwrap_or_else(|| spread.unkeyed(topic, packed.records.len()));
            let batch =
                check_packed(packed, rules, decompression, client, contexts, checker).await?;
            Ok(vec![PartitionBatch {
                partition,
                batch,
                record_indexes: Vec::new(),
            }])
        }
        Content::Records(records) => {
            contexts.see(&records);
            let topic = Arc::clone(topic);
            // To measure very many records would itself take long.
            let bytes = match records.len() {
                0..=INLINE_RECORDS_MAX => records.iter().map(Message::encoded_len).sum(),
                _ => usize::MAX,
            };
            let split = move || split(records.iter(), placement(&topic, spread, bytes), &rules);
            if bytes > INLINE_CHECK_BYTES_MAX {
                run_blocking(split).await?
            } else {
                split()
            }
        }
    }
}

/// Refuses times that a queue cannot keep. It reads the clock only if a record is scheduled.
pub(super) fn check_queue_times(
    batches: &[PartitionBatch],
    config: &Effective,
    now_ms: impl FnOnce() -> i64,
) -> Result<(), Error> {
    let times = || batches.iter().map(|part| part.batch.summary.queue_times);
    if let Some(ttl_ms @ ..=0) = times().filter_map(|times| times.ttl_ms_min).min() {
        let advice = format!("is {ttl_ms}: give a value above 0, or none");
        return Err(Error::invalid("records.ttl_ms", advice));
    }
    let Some(latest_ms) = times().filter_map(|times| times.deliver_at_ms_max).max() else {
        return Ok(());
    };
    let delay_ms = latest_ms.saturating_sub(now_ms());
    let advice = match config.retention_ms.filter(|_| !config.keep_until_settled) {
        _ if delay_ms > DELAY_MS_MAX => {
            format!(
                "{latest_ms} is more than 366 days ahead: give an earlier time, in milliseconds"
            )
        }
        Some(retention_ms) if delay_ms > retention_ms => format!(
            "is {delay_ms} ms ahead, but the topic keeps records for {retention_ms} ms: raise its retention_ms"
        ),
        _ => return Ok(()),
    };
    Err(Error::invalid("records.deliver_at_ms", advice))
}

/// Says where each record of a produce of so many bytes goes.
fn placement(
    topic: &TopicHandle,
    spread: Spread,
    bytes: usize,
) -> impl FnMut(&v1::LogRecord) -> PartitionNumber {
    // Records without a key stay together: larger batches, and their order among each other.
    let mut unkeyed = None;
    let count = spread
        .stamp
        .map_or(topic.partition_count(), |it| it.partition_count);
    move |record| match (spread.partition, &record.key) {
        (Some(partition), _) => partition,
        (None, Some(key)) => PartitionNumber(partition_for_key(key, count).cast_signed()),
        (None, None) => *unkeyed.get_or_insert_with(|| spread.unkeyed(topic, bytes)),
    }
}

/// Packs records that came as messages, one batch a partition. It goes through them once, however many partitions there
/// are.
fn split<'a>(
    records: impl Iterator<Item = &'a v1::LogRecord>,
    mut place: impl FnMut(&v1::LogRecord) -> PartitionNumber,
    rules: &Rules,
) -> Result<Vec<PartitionBatch>, Error> {
    let mut placed: BTreeMap<PartitionNumber, Vec<(u32, &v1::LogRecord)>> = BTreeMap::new();
    for (index, record) in (0..).zip(records) {
        placed
            .entry(place(record))
            .or_default()
            .push((index, record));
    }
    if placed.is_empty() {
        return Err(refused(&batch::Error::Empty));
    }
    let several = placed.len() > 1;
    let pack_batch = |(partition, records): (PartitionNumber, Vec<(u32, &v1::LogRecord)>)| {
        let indexes = records.iter().map(|(index, _)| *index);
        Ok(PartitionBatch {
            partition,
            batch: pack(&records, rules)?,
            record_indexes: indexes.filter(|_| several).collect(),
        })
    };
    placed.into_iter().map(pack_batch).collect()
}

pub(super) fn no_records() -> batch::Summary {
    batch::Summary {
        record_count: 0,
        max_timestamp_ms: None,
        timestamp_missing: false,
        largest_record_bytes: 0,
        queue_times: batch::QueueTimes::default(),
    }
}

/// Packs the records of one partition, each with its position in the request.
pub(super) fn pack(records: &[(u32, &v1::LogRecord)], rules: &Rules) -> Result<Checked, Error> {
    if records.len() > rules.batch_records_max {
        return Err(refused(&batch::Error::TooManyRecords {
            limit: rules.batch_records_max,
        }));
    }
    let mut summary = no_records();
    let mut size = 0;
    for (index, record) in records {
        let record_bytes = batch::check_record(*index as usize, record, rules)
            .map_err(|error| refused_in("record_set", &error))?;
        size += batch::framed_len(record_bytes);
        summary.record_count += 1;
        summary.max_timestamp_ms = summary.max_timestamp_ms.max(record.timestamp_ms);
        summary.timestamp_missing |= record.timestamp_ms.is_none();
        summary.largest_record_bytes = summary.largest_record_bytes.max(record_bytes);
        summary
            .queue_times
            .include(record.deliver_at_ms, record.ttl_ms);
    }
    if size > rules.batch_bytes_max {
        return Err(refused(&batch::Error::BatchTooLarge {
            size,
            limit: rules.batch_bytes_max,
        }));
    }
    let mut buffer = BytesMut::with_capacity(size);
    for (_, record) in records {
        batch::append_record(&mut buffer, record);
    }
    let records = buffer.freeze();
    Ok(Checked {
        compression: v1::Compression::None,
        crc32c: batch::crc32c(&records),
        records,
        summary,
    })
}

async fn check_packed(
    mut packed: v1::RecordBatch,
    rules: Rules,
    decompression: &Decompression,
    client: &Client,
    contexts: &mut Contexts,
    checker: &mut Option<Box<Checker>>,
) -> Result<Checked, Error> {
    let compressed = !matches!(
        packed.compression(),
        v1::Compression::Unspecified | v1::Compression::None
    );
    if packed.records.len() <= COPY_BYTES_MAX {
        packed.records = Bytes::copy_from_slice(&packed.records);
    }
    let takes_long = packed.records.len() > INLINE_CHECK_BYTES_MAX;
    let is_costly = checker
        .as_ref()
        .is_some_and(|it| it.takes_long(packed.records.len()));
    let (mut seen, mut values) = (std::mem::take(contexts), checker.take());
    let check = move || {
        // Two loops, so that the records of an untyped topic pay nothing for schemas.
        let summary = match values.as_mut().map(|it| it.pass()) {
            Some(mut pass) => batch::check_each(&packed, &rules, |record| {
                seen.see_encoded(record);
                pass.check(batch::value_of(record));
            }),
            None => batch::check_each(&packed, &rules, |record| seen.see_encoded(record)),
        };
        (summary, packed, seen, values)
    };
    let (summary, packed, seen, values) = if compressed || is_costly {
        decompression.run(client, check).await?
    } else if takes_long {
        run_blocking(check).await?
    } else {
        check()
    };
    (*contexts, *checker) = (seen, values);
    let summary = summary.map_err(|error| refused_in("batch", &error))?;
    Ok(Checked {
        compression: match packed.compression() {
            v1::Compression::Unspecified => v1::Compression::None,
            given => given,
        },
        crc32c: packed.crc32c,
        records: packed.records,
        summary,
    })
}

/// As [`refused`], with fields named as the request has them, whose records are in `parent`.
pub(super) fn refused_in(parent: &str, error: &batch::Error) -> Error {
    let mut error = refused(error);
    if let Error::InvalidFields(violations) = &mut error {
        for violation in violations {
            violation.field = format!("{parent}.{}", violation.field);
        }
    }
    error
}

/// The batch codec's refusal in the broker's words.
pub(crate) fn refused(error: &batch::Error) -> Error {
    use batch::Error as Refusal;
    match *error {
        Refusal::Checksum { expected, actual } => Error::ChecksumMismatch { expected, actual },
        Refusal::Count { expected, actual } => Error::RecordCountMismatch { expected, actual },
        Refusal::Malformed { detail } => Error::MalformedRecords {
            detail: detail.to_owned(),
        },
        Refusal::BatchTooLarge { size, limit } => Error::BatchTooLarge {
            size_bytes: size,
            limit_bytes: limit,
        },
        Refusal::DecompressedTooLarge { limit } => {
            Error::DecompressedTooLarge { limit_bytes: limit }
        }
        Refusal::WindowTooLarge { size, limit } => Error::WindowTooLarge {
            window_bytes: size,
            limit_bytes: limit,
        },
        Refusal::UnknownCompression(_) => Error::invalid("compression", error.to_string()),
        Refusal::TooManyRecords { limit } => Error::TooManyRecords {
            limit_records: limit,
        },
        Refusal::Empty => Error::invalid("records", error.to_string()),
        Refusal::RecordTooLarge { index, size, limit } => Error::RecordTooLarge {
            record_index: index,
            size_bytes: size,
            limit_bytes: limit,
        },
        Refusal::TooManyHeaders { index, .. } | Refusal::HeaderKeyTooLong { index, .. } => {
            Error::invalid(format!("records[{index}].headers"), error.to_string())
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn records_are_gone_through_once_however_many_partitions_they_are_for() {
        let records: Vec<_> = (0..20_000)
            .map(|timestamp_ms| v1::LogRecord {
                timestamp_ms: Some(timestamp_ms),
                ..v1::LogRecord::default()
            })
            .collect();
        for partition_count in [1, 10_000] {
            let visits = Cell::new(0);
            let looked_at = records.iter().inspect(|_| visits.set(visits.get() + 1));
            let place = |record: &v1::LogRecord| {
                PartitionNumber(record.timestamp_ms.unwrap_or_default() as i32 % partition_count)
            };
            let batches = split(looked_at, place, &Rules::default()).expect("all are in order");
            assert_eq!(visits.get(), records.len(), "{partition_count} partitions");
            assert_eq!(batches.len(), partition_count as usize);
            let last = batches.last().expect("there are some");
            assert_eq!(last.partition, PartitionNumber(partition_count - 1));
            let indexes: Vec<_> = (0..20_000).skip(9_999).step_by(10_000).collect();
            let told = if partition_count == 1 {
                vec![]
            } else {
                indexes
            };
            assert_eq!(last.record_indexes, told);
        }
    }
}
