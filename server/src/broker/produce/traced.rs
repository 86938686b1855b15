//! The span of a produce. It goes into the caller's trace; if the call names none, into that of its first sampled record.
//! It links to the contexts of its first records, which are in their `traceparent` headers.

use bytes::Bytes;
use kelda_proto::{
    batch::{Records, Rules, header_of},
    v1::Compression,
};

use super::{Origin, validate::Share};
use crate::{
    broker::Broker,
    telemetry::{LINKS_MAX, Span, Trace, trace_context::TRACEPARENT},
};

impl Broker {
    /// See the module.
    pub(super) async fn send_span(&self, topic: &str, shares: &[Share], origin: Origin) -> Span {
        let call = Trace::current();
        let records = match origin {
            // Boxed, so that produces that are not traced do not carry it.
            Origin::Client if self.shared.metrics.trace_root().is_on() => {
                Box::pin(self.record_traces(shares)).await
            }
            _ => Vec::new(),
        };
        let sampled = records.iter().find(|record| record.is_sampled());
        let of_record = sampled.filter(|_| !call.is_adopted());
        let counts = shares.iter().map(|it| it.batch.summary.record_count);
        of_record
            .unwrap_or(&call)
            .messaging("send", topic)
            .with_number("messaging.batch.message_count", counts.map(u64::from).sum())
            .linked(of_record.map(|_| &call).into_iter().chain(&records))
    }

    async fn record_traces(&self, shares: &[Share]) -> Vec<Trace> {
        let root = self.shared.metrics.trace_root();
        let (mut traces, mut left) = (Vec::new(), LINKS_MAX);
        for Share { batch, .. } in shares.iter().take(LINKS_MAX) {
            let compression = batch.compression;
            traces.extend(if compression == Compression::None {
                read(root, compression, &batch.records, left)
            } else {
                let (root, records) = (root.clone(), batch.records.clone());
                let reading = self.decompress(move || read(&root, compression, &records, left));
                reading.await.unwrap_or_default()
            });
            left = left.saturating_sub(batch.summary.record_count as usize);
        }
        traces
    }
}

/// The contexts of the first `count` records of a checked batch.
fn read(root: &Trace, compression: Compression, batch: &Bytes, count: usize) -> Vec<Trace> {
    let Ok(mut records) = Records::new(compression, batch, &Rules::default()) else {
        return Vec::new();
    };
    let traces = (0..count).map_while(|_| {
        let (record, _) = records.next_record().ok()??;
        Some(header_of(record, TRACEPARENT).and_then(|value| root.adopt(value)))
    });
    traces.flatten().collect()
}

#[cfg(test)]
mod tests {
    use kelda_proto::v1::{Header, LogRecord};
    use proptest::{collection::vec, prelude::*};
    use prost::Message as _;

    use super::*;

    proptest! {
        #[test]
        fn the_first_header_of_a_key_is_found_without_decoding(
            headers in vec(("[ab]{0,2}", "[a-z]{1,200}"), 0..6),
        ) {
            let header = |(key, value): (String, String)| Header { key, value: value.into() };
            let record = LogRecord {
                key: Some("a".into()),
                // It looks like a header, and is none.
                value: Some(header(("a".into(), "0".into())).encode_to_vec().into()),
                headers: headers.into_iter().map(header).collect(),
                timestamp_ms: Some(-1),
            };
            let first = record.headers.iter().find(|it| it.key == "a");
            let encoded = record.encode_to_vec();
            prop_assert_eq!(header_of(&encoded, "a"), first.map(|it| &it.value[..]));
        }

        #[test]
        fn no_bytes_make_the_search_for_a_header_panic(bytes in vec(prop_oneof![0..32u8, any::<u8>()], 0..64)) {
            let _ = header_of(&bytes, "");
        }
    }
}
