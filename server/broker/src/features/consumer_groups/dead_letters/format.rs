//! A dead letter as records of its topic; `dead_letter.proto` describes them.
//!
//! A record may have headers of the same names itself, for example if it came from another dead-letter topic. So only the last
//! headers count, and detached headers name the checksum of the record that they belong to.

use kelda_machine::{consumer_group::Dead, topic_config::Effective};
use kelda_proto::{
    batch::{crc32c, framed_len},
    limits::RECORD_HEADERS_MAX,
    v1::{DeadLetter, DeadLetterReason, Header, LogRecord},
};
use prost::Message as _;

use crate::PageRecord;

const FIELDS: [&str; 8] = [
    "kelda-dlq-reason",
    "kelda-dlq-detail",
    "kelda-dlq-attempts",
    "kelda-dlq-topic",
    "kelda-dlq-partition",
    "kelda-dlq-offset",
    "kelda-dlq-due-time-ms",
    "kelda-dlq-dead-time-ms",
];
/// It stands before the others, and only if the record has one. So a node that does not know it takes it for the record's own.
const TTL: &str = "kelda-dlq-ttl-ms";
const DETACHED: &str = "kelda-dlq-detached";
const REASON_PREFIX: &str = "DEAD_LETTER_REASON_";

/// A dead letter that was read.
pub(super) struct Letter {
    /// Offset of its detached headers, or its own.
    pub(super) first_offset: i64,
    pub(super) message: DeadLetter,
    /// The time to live that the record had.
    pub(super) ttl_ms: Option<i64>,
}

/// What the added headers say, with the time to live.
type Fields = (DeadLetter, Option<i64>);

/// Finds the dead letters in consecutive records.
#[derive(Default)]
pub(super) struct Parser {
    /// What the last record said of the next one, and the checksum of that.
    detached: Option<(Fields, u32)>,
}

/// The one or two records of a dead letter. `None` if they do not fit into a batch of the topic.
pub(super) fn encode(
    mut record: LogRecord,
    dead: &Dead,
    now_ms: i64,
    limits: &Effective,
) -> Option<Vec<LogRecord>> {
    let values = [
        dead.death
            .reason
            .as_str_name()
            .trim_start_matches(REASON_PREFIX)
            .to_owned(),
        dead.death.detail.clone(),
        dead.attempts.to_string(),
        dead.topic.clone(),
        dead.partition.number.to_string(),
        dead.offset.to_string(),
        dead.due_ms.to_string(),
        now_ms.to_string(),
    ];
    let own = record.headers.len();
    record.deliver_at_ms = None;
    let ttl = record.ttl_ms.take().map(|it| it.to_string());
    // An empty one keeps the record's own header of that name from being taken for it.
    let has_namesake = record.headers.last().is_some_and(|it| it.key == TTL);
    let ttl = ttl
        .or(has_namesake.then(String::new))
        .map(|it| header((TTL, it)));
    record.headers.extend(ttl);
    record
        .headers
        .extend(FIELDS.into_iter().zip(values).map(header));
    if fits(&record, limits) {
        return Some(vec![record]);
    }
    let mut headers = record.headers.split_off(own);
    shrink_to_fit(&mut record, dead.due_ms, limits);
    headers.push(header((
        DETACHED,
        crc32c(&record.encode_to_vec()).to_string(),
    )));
    let both = vec![
        LogRecord {
            headers,
            timestamp_ms: record.timestamp_ms,
            ..LogRecord::default()
        },
        record,
    ];
    let bytes: usize = both.iter().map(batch_bytes).sum();
    (bytes <= limits.batch_bytes_max && both.iter().all(|it| fits(it, limits))).then_some(both)
}

/// A record that came without a timestamp was given its append time. If that has made it too large, it loses it again.
pub(super) fn shrink_to_fit(record: &mut LogRecord, due_ms: i64, limits: &Effective) {
    if record.timestamp_ms == Some(due_ms) && !fits(record, limits) {
        record.timestamp_ms = None;
    }
}

/// Whether a topic takes this record.
pub(super) fn fits(record: &LogRecord, limits: &Effective) -> bool {
    let bytes = record.encoded_len();
    bytes <= limits.record_bytes_max
        && framed_len(bytes) <= limits.batch_bytes_max
        && record.headers.len() <= RECORD_HEADERS_MAX
}

/// The bytes that a record takes in a batch.
pub(super) fn batch_bytes(record: &LogRecord) -> usize {
    framed_len(record.encoded_len())
}

fn header((key, value): (&str, String)) -> Header {
    Header {
        key: key.to_owned(),
        value: value.into(),
        null_value: false,
    }
}

impl Parser {
    /// `None` for detached headers, and for a record that somebody else has produced to the topic.
    pub(super) fn parse(&mut self, stored: PageRecord<'_>) -> Option<Letter> {
        let (mut record, offset) = (stored.decode(), stored.offset);
        let before = self
            .detached
            .take()
            .filter(|(_, checksum)| *checksum == crc32c(stored.encoded));
        let (first_offset, (fields, ttl_ms)) = if let Some((fields, _)) = before {
            (offset - 1, fields)
        } else if let Some(last) = record.headers.pop_if(|it| it.key == DETACHED) {
            self.detached = take_fields(&mut record).zip(value(&last));
            return None;
        } else {
            (offset, take_fields(&mut record)?)
        };
        if !stored.has_timestamp {
            record.timestamp_ms = Some(fields.due_time_ms);
        }
        (record.deliver_at_ms, record.ttl_ms) = (None, None);
        Some(Letter {
            first_offset,
            ttl_ms,
            message: DeadLetter {
                offset,
                record: Some(record),
                ..fields
            },
        })
    }
}

fn take_fields(record: &mut LogRecord) -> Option<Fields> {
    let added = record
        .headers
        .split_off(record.headers.len().checked_sub(FIELDS.len())?);
    if added.iter().map(|it| it.key.as_str()).ne(FIELDS) {
        return None;
    }
    let [
        reason,
        detail,
        attempts,
        topic,
        partition,
        offset,
        due,
        dead,
    ] = added.as_slice()
    else {
        return None;
    };
    let reason = format!("{REASON_PREFIX}{}", value::<String>(reason)?);
    let ttl = record.headers.pop_if(|it| it.key == TTL);
    let fields = DeadLetter {
        // A later version may have more reasons.
        reason: DeadLetterReason::from_str_name(&reason)
            .unwrap_or_default()
            .into(),
        detail: value(detail)?,
        attempts: value(attempts)?,
        source_topic: value(topic)?,
        source_partition: value(partition)?,
        source_offset: value(offset)?,
        due_time_ms: value(due)?,
        dead_time_ms: value(dead)?,
        ..DeadLetter::default()
    };
    Some((fields, ttl.and_then(|it| value(&it))))
}

fn value<T: std::str::FromStr>(header: &Header) -> Option<T> {
    str::from_utf8(&header.value).ok()?.parse().ok()
}
