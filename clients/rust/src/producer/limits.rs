//! What a topic takes. The producer refuses any other record, since the broker would refuse its whole batch.

use std::time::{SystemTime, UNIX_EPOCH};

use kelda_proto::batch::{self, Rules};
use kelda_proto::limits::DELAY_MS_MAX;
use kelda_proto::v1::{self, Compression, LogRecord};

use super::ProducerOptions;
use super::accumulator::Bounds;
use crate::error::Error;

/// The limits of a welcome.
pub(super) struct Limits {
    rules: Rules,
    is_compressed: bool,
    requires_keys: bool,
    pub(super) validates_records: bool,
}

impl Limits {
    pub(super) fn new(told: &v1::Limits, options: &ProducerOptions) -> Limits {
        let defaults = Rules::default();
        let limit = |told: i32, default: usize| {
            let told = usize::try_from(told).ok();
            told.filter(|told| *told > 0).unwrap_or(default)
        };
        Limits {
            rules: Rules {
                record_bytes_max: limit(told.record_bytes_max, defaults.record_bytes_max),
                batch_bytes_max: limit(told.batch_bytes_max, defaults.batch_bytes_max),
                batch_records_max: limit(told.batch_records_max, defaults.batch_records_max),
                record_headers_max: limit(told.record_headers_max, defaults.record_headers_max),
                ..defaults
            },
            requires_keys: told.requires_keys,
            validates_records: told.validates_records,
            is_compressed: !matches!(
                options.compression,
                Compression::None | Compression::Unspecified
            ),
        }
    }

    /// The batches that `options` ask for, as far as the topic takes them.
    pub(super) fn bounds(&self, options: &ProducerOptions) -> Bounds {
        let batch_bytes = options.batch_bytes.clamp(1, self.rules.batch_bytes_max);
        let in_flight_bytes = batch_bytes.saturating_mul(options.batches_max());
        Bounds {
            batch_bytes,
            batch_records: options.batch_records.clamp(1, self.rules.batch_records_max),
            linger: options.linger,
            has_session: options.acks != v1::Acks::None,
            batches_max: options.batches_max(),
            window: options.window(),
            buffer_bytes_max: options
                .buffer_bytes
                .unwrap_or(in_flight_bytes.saturating_mul(2)),
        }
    }

    /// The encoded size of a record that the topic takes. Its horizon may allow less of a delay.
    pub(super) fn check(&self, record: &LogRecord) -> Result<usize, Error> {
        if self.requires_keys && record.key.is_none() {
            return Err(Error::key_required());
        }
        let bytes = batch::check_record(0, record, &self.rules)?;
        let is_far = |at_ms: i64| at_ms.saturating_sub(now_ms()) > DELAY_MS_MAX;
        let advice = if record.deliver_at_ms.is_some_and(is_far) {
            "its deliver_at_ms is more than 366 days ahead: give an earlier time, in milliseconds"
        } else if record.ttl_ms.is_some_and(|ttl_ms| ttl_ms <= 0) {
            "its ttl_ms is too low: give a value above 0, or none"
        } else if !self.is_compressed && batch::framed_len(bytes) > self.rules.batch_bytes_max {
            "it is larger than a batch may be: raise the batch_bytes_max of the topic"
        } else {
            return Ok(bytes);
        };
        Err(Error::Record { advice })
    }
}

/// Milliseconds since the Unix epoch.
pub(crate) fn now_ms() -> i64 {
    #[allow(
        clippy::disallowed_methods,
        reason = "a client has no telemetry::clock"
    )]
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    i64::try_from(since.unwrap_or_default().as_millis()).unwrap_or(i64::MAX)
}
