//! The span of a produce. It goes into the caller's trace; if the call names none, into that of its first sampled record.
//! It links to the contexts of its first records, which are in their `traceparent` headers.

use kelda_proto::{batch::header_of, v1::LogRecord};
use kelda_telemetry::{
    LINKS_MAX, Metrics, Span, Trace, trace_context::TRACEPARENT, trace_state::TRACESTATE,
};

use crate::{Error, log::pending::Origin};

/// The contexts of the first records of a produce. Validation collects them, so a batch is decompressed only once.
#[derive(Default)]
pub(super) struct Contexts {
    root: Trace,
    /// Number of records that are still to be inspected.
    left: usize,
    found: Vec<Trace>,
}

impl Contexts {
    pub(super) fn new(metrics: &Metrics, origin: Origin) -> Self {
        let root = metrics.trace_root();
        if origin == Origin::Node || !root.is_on() {
            return Self::default();
        }
        Self {
            root: root.clone(),
            left: LINKS_MAX,
            found: Vec::new(),
        }
    }

    /// Inspects the next record of a packed batch.
    pub(super) fn see_encoded(&mut self, record: &[u8]) {
        if self.left > 0 {
            self.note(|key| header_of(record, key));
        }
    }

    /// Inspects the first of some encoded records.
    pub(super) fn see_first<'r>(&mut self, records: impl Iterator<Item = &'r [u8]>) {
        records.take(self.left).for_each(|it| self.see_encoded(it));
    }

    pub(super) fn see(&mut self, records: &[LogRecord]) {
        for record in records.iter().take(self.left) {
            self.note(|key| Some(&record.headers.iter().find(|it| it.key == key)?.value[..]));
        }
    }

    fn note<'r>(&mut self, header: impl Fn(&'static str) -> Option<&'r [u8]>) {
        self.left -= 1;
        let adopt = |traceparent| self.root.adopt(traceparent, header(TRACESTATE));
        self.found.extend(header(TRACEPARENT).and_then(adopt));
    }

    /// `counts` are the numbers of records in the batches of the produce.
    pub(super) fn send_span(self, topic: &str, counts: impl Iterator<Item = u32>) -> Span {
        let (call, records) = (Trace::current(), self.found);
        let sampled = records.iter().find(|record| record.is_sampled());
        let of_record = sampled.filter(|_| !call.is_adopted());

        of_record
            .unwrap_or(&call)
            .messaging("send", topic)
            .with_number("messaging.batch.message_count", counts.map(u64::from).sum())
            .linked(of_record.map(|_| &call).into_iter().chain(&records))
    }
}

/// The spans of the appends of a transaction, which last until its outcome is known. By default there are none.
#[derive(Default)]
pub(crate) struct Sends {
    spans: Vec<Span>,
    spans_max: usize,
}

impl Sends {
    /// For a transaction that is going to run.
    pub(crate) fn traced() -> Self {
        Self {
            spans: Vec::new(),
            spans_max: LINKS_MAX,
        }
    }

    pub(super) fn begin(
        &mut self,
        contexts: Contexts,
        topic: &str,
        counts: impl Iterator<Item = u32>,
    ) {
        if contexts.root.is_on() && self.spans.len() < self.spans_max {
            self.spans.push(contexts.send_span(topic, counts));
        }
    }

    pub(crate) fn end<T>(self, outcome: &Result<T, Error>) {
        if let Err(error) = outcome {
            self.spans.into_iter().for_each(|it| fail(it, error));
        }
    }
}

/// Ends the span of a produce that was not queued.
pub(super) fn fail(span: Span, error: &Error) {
    span.fail(&without_content(error));
}

/// The field and the cause of a violation may quote a record, which the readers of traces must not see.
fn without_content(error: &Error) -> String {
    match error {
        Error::InvalidRecords(it) => format!("records that do not fit the schema: {}", it.count),
        Error::InPart(cause) | Error::InItem { cause, .. } => without_content(cause),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use kelda_proto::v1::{Header, RecordViolation};
    use proptest::{collection::vec, prelude::*};
    use prost::Message as _;

    use super::*;
    use crate::InvalidRecords;

    #[test]
    fn a_span_does_not_quote_an_invalid_record() {
        let violation = RecordViolation {
            field: "secret".to_owned(),
            cause: "secret".to_owned(),
            ..Default::default()
        };
        let error = Error::InvalidRecords(Box::new(InvalidRecords {
            topic: "orders".to_owned(),
            version: 1,
            count: 1,
            listed: vec![violation],
        }));
        for error in [error.clone(), Error::InPart(Box::new(error))] {
            assert!(!without_content(&error).contains("secret"));
        }
    }

    proptest! {
        #[test]
        fn the_first_header_of_a_key_is_found_without_decoding(
            headers in vec(("[ab]{0,2}", "[a-z]{1,200}"), 0..6),
        ) {
            let header = |(key, value): (String, String)| Header { key, value: value.into(), null_value: false };
            let record = LogRecord {
                key: Some("a".into()),
                // It looks like a header, and is none.
                value: Some(header(("a".into(), "0".into())).encode_to_vec().into()),
                headers: headers.into_iter().map(header).collect(),
                timestamp_ms: Some(-1),
                ..LogRecord::default()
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
