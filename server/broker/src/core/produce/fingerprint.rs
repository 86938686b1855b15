//! Hashes an idempotency key and its request. Nodes of different versions compare the results, so these must never change.

use kelda_proto::{internal::v1::IdempotencyStamp, v1};
use kelda_schema::{Schema, digest};
use kelda_telemetry::{trace_context::TRACEPARENT, trace_state::TRACESTATE};
use sha2::{Digest as _, Sha256};

use crate::{Content, Error, Produce, blocking::run_blocking};

/// More is hashed off the runtime's threads.
const INLINE_BYTES_MAX: usize = 128 << 10;
/// The digest of a typed value takes up to so many times as long as a hash of its bytes.
const DIGEST_COST: usize = 16;
/// Bytes that are hashed for a record beside its own.
const RECORD_OVERHEAD: usize = 24;

/// Hashes a sequence of fields, each with its length, so that no two sequences have the same bytes.
#[derive(Default)]
pub(crate) struct Hasher(Sha256);

/// The fingerprints that a cluster can store.
pub(super) enum Fingerprints {
    Plain,
    /// Also the canonical one, for a topic with this schema.
    Both(Option<Schema>),
}

/// Takes the call and returns it, so that another thread can hash it without a copy.
pub(super) async fn stamp(
    principal: &str,
    key: &[u8],
    call: Produce,
    partition_count: u32,
    wanted: Fingerprints,
) -> Result<(IdempotencyStamp, Produce), Error> {
    let is_typed = matches!(wanted, Fingerprints::Both(Some(_)));
    let cost = if is_typed { DIGEST_COST } else { 1 };
    let takes_long = exceeds(&call.content, INLINE_BYTES_MAX / cost);
    let hash = move || {
        let canonical = match wanted {
            Fingerprints::Plain => None,
            Fingerprints::Both(schema) => canonical_fingerprint(&call, schema.as_ref()),
        };
        (fingerprint(&call), canonical.unwrap_or(0), call)
    };
    let (fingerprint, canonical_fingerprint, call) = if takes_long {
        run_blocking(hash).await?
    } else {
        hash()
    };
    let mut hasher = Hasher::default();
    hasher.field(Some(principal.as_bytes()));
    hasher.field(Some(key));
    let [key_high, key_low] = hasher.finish();
    let stamp = IdempotencyStamp {
        key_high,
        key_low,
        fingerprint,
        canonical_fingerprint,
        partition_count,
        ..IdempotencyStamp::default()
    };
    Ok((stamp, call))
}

/// Whether a pass over the records would hold up a thread of the runtime.
pub(crate) fn takes_long(content: &Content) -> bool {
    exceeds(content, INLINE_BYTES_MAX)
}

fn exceeds(content: &Content, bytes_max: usize) -> bool {
    match content {
        Content::Batch(batch) => batch.records.len() > bytes_max,
        Content::Records(records) => {
            let mut bytes = 0;
            records.iter().any(|record| {
                bytes += prost::Message::encoded_len(record) + RECORD_OVERHEAD;
                bytes > bytes_max
            })
        }
    }
}

/// A fingerprint that depends neither on the order of headers nor on a schema.
pub(crate) fn portable_fingerprint(call: &Produce) -> u64 {
    canonical_fingerprint(call, None).unwrap_or_else(|| fingerprint(call))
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

/// The fingerprint with each record in its canonical form. `None` if all have that form already.
fn canonical_fingerprint(call: &Produce, schema: Option<&Schema>) -> Option<u64> {
    let Content::Records(records) = &call.content else {
        return None;
    };
    let is_canonical = |record: &v1::LogRecord| {
        let names = || record.headers.iter().map(|it| &it.key);
        names().is_sorted() && !names().any(|it| it.contains(|c: char| c.is_ascii_uppercase()))
    };
    if schema.is_none() && records.iter().all(is_canonical) {
        return None;
    }
    let mut hasher = Hasher::default();
    hasher.number(call.partition.map_or(-1, |it| it.0.into()));
    for record in records {
        let mut record = record.clone();
        for header in &mut record.headers {
            header.key.make_ascii_lowercase();
        }
        // The values of one name keep their order, since the first one counts.
        record.headers.sort_by(|a, b| a.key.cmp(&b.key));
        let digest = match (schema, &record.value) {
            (Some(_), Some(value)) if call.json_values => digest::of_json(value),
            (Some(schema), Some(value)) => digest::of_binary(schema, value),
            _ => None,
        };
        if let Some(digest) = digest {
            record.value = Some(digest.to_be_bytes().to_vec().into());
        }
        hasher.record(&record);
    }
    Some(hasher.finish()[0])
}

impl Hasher {
    /// Leaves out the times and the trace context, which a sender may compute again for each attempt.
    fn record(&mut self, record: &v1::LogRecord) {
        self.field(record.key.as_deref());
        self.field(record.value.as_deref());
        for header in &record.headers {
            if header.key != TRACEPARENT && header.key != TRACESTATE {
                self.field(Some(header.key.as_bytes()));
                self.field(header.nullable_value());
            }
        }
        self.field(None);
    }

    pub(crate) fn field(&mut self, bytes: Option<&[u8]>) {
        self.number(bytes.map_or(-1, |it| it.len() as i64));
        self.0.update(bytes.unwrap_or_default());
    }

    fn number(&mut self, number: i64) {
        self.0.update(number.to_be_bytes());
    }

    pub(crate) fn finish(self) -> [u64; 2] {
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
        let stamped = stamp(
            "token:app",
            b"key",
            call.clone(),
            3,
            Fingerprints::Both(None),
        )
        .await;
        assert_eq!(stamped.map(|(stamp, _)| stamp), Ok(expected));

        let with = |headers: &[(&str, &'static str)]| {
            let headers = headers.iter().map(|&(key, value)| v1::Header {
                key: key.to_owned(),
                value: value.into(),
                null_value: false,
            });
            let record = v1::LogRecord {
                headers: headers.collect(),
                ..Default::default()
            };
            Produce {
                content: Content::Records(vec![record]),
                ..call.clone()
            }
        };
        // A key that release 0.3 has stored for sorted headers also knows a repeat in another order.
        let sorted = fingerprint(&with(&[("a", "1"), ("a", "2"), ("b", "3")]));
        let shuffled = with(&[("B", "3"), ("a", "1"), ("Traceparent", ""), ("A", "2")]);
        assert_eq!(canonical_fingerprint(&shuffled, None), Some(sorted));
        let other = with(&[("b", "3"), ("a", "2"), ("a", "1")]);
        assert_ne!(canonical_fingerprint(&other, None), Some(sorted));
    }
}
