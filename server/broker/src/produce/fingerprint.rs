//! Hashes an idempotency key and its request. Nodes of different versions compare the results, so these must never change.

use kelda_proto::{internal::v1::IdempotencyStamp, v1};
use kelda_telemetry::{trace_context::TRACEPARENT, trace_state::TRACESTATE};
use sha2::{Digest as _, Sha256};

use crate::{Content, Error, Produce, blocking::run_blocking};

/// More is hashed off the runtime's threads.
const INLINE_BYTES_MAX: usize = 128 << 10;
/// Bytes that are hashed for a record beside its own.
const RECORD_OVERHEAD: usize = 24;

/// Hashes a sequence of fields, each with its length, so that no two sequences have the same bytes.
#[derive(Default)]
struct Hasher(Sha256);

/// Takes the call and returns it, so that another thread can hash it without a copy.
pub(super) async fn stamp(
    principal: &str,
    key: &[u8],
    call: Produce,
    partition_count: u32,
) -> Result<(IdempotencyStamp, Produce), Error> {
    let (fingerprint, call) = if takes_long(&call.content) {
        run_blocking(move || (fingerprint(&call), call)).await?
    } else {
        (fingerprint(&call), call)
    };
    let mut hasher = Hasher::default();
    hasher.field(Some(principal.as_bytes()));
    hasher.field(Some(key));
    let [key_high, key_low] = hasher.finish();
    let stamp = IdempotencyStamp {
        key_high,
        key_low,
        fingerprint,
        partition_count,
        ..IdempotencyStamp::default()
    };
    Ok((stamp, call))
}

/// Whether a pass over the records would hold up a thread of the runtime.
pub(super) fn takes_long(content: &Content) -> bool {
    match content {
        Content::Batch(batch) => batch.records.len() > INLINE_BYTES_MAX,
        Content::Records(records) => {
            let mut bytes = 0;
            records.iter().any(|record| {
                bytes += prost::Message::encoded_len(record) + RECORD_OVERHEAD;
                bytes > INLINE_BYTES_MAX
            })
        }
    }
}

/// ProtoJSON counts as it was sent: its binary form depends on the schema, which may change between two attempts.
fn fingerprint(call: &Produce) -> u64 {
    let mut hasher = Hasher::default();
    hasher.number(call.partition.map_or(-1, |it| it.0.into()));
    match &call.content {
        Content::Batch(batch) => hasher.field(Some(&batch.records[..])),
        Content::Records(records) => records.iter().for_each(|it| hasher.record(it)),
    }
    hasher.finish()[0]
}

impl Hasher {
    /// Leaves out the times and the trace context, which a sender may compute again for each attempt.
    fn record(&mut self, record: &v1::LogRecord) {
        self.field(record.key.as_deref());
        self.field(record.value.as_deref());
        for header in &record.headers {
            if header.key != TRACEPARENT && header.key != TRACESTATE {
                self.field(Some(header.key.as_bytes()));
                self.field(Some(&header.value[..]));
            }
        }
        self.field(None);
    }

    fn field(&mut self, bytes: Option<&[u8]>) {
        self.number(bytes.map_or(-1, |it| it.len() as i64));
        self.0.update(bytes.unwrap_or_default());
    }

    fn number(&mut self, number: i64) {
        self.0.update(number.to_be_bytes());
    }

    fn finish(self) -> [u64; 2] {
        let hash = self.0.finalize();
        let (words, _) = hash.as_chunks::<8>();
        [words[0], words[1]].map(u64::from_be_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Acks;

    #[tokio::test]
    async fn stamps_are_the_same_in_every_version() {
        let record = v1::LogRecord {
            value: Some("order".into()),
            ..Default::default()
        };
        let call = Produce {
            topic: "orders".to_owned(),
            partition: None,
            content: Content::Records(vec![record]),
            json_values: false,
            acks: Acks::Quorum,
            session: None,
            expected_offset: None,
            topic_id: None,
        };
        let expected = IdempotencyStamp {
            key_high: 0xacd6_1d66_b30c_8815,
            key_low: 0x356f_70c5_3257_699f,
            fingerprint: 0x033d_d00c_6c20_bc95,
            partition_count: 3,
            ..IdempotencyStamp::default()
        };
        let stamped = stamp("token:app", b"key", call, 3).await;
        assert_eq!(stamped.map(|(stamp, _)| stamp), Ok(expected));
    }
}
