//! Makes records of lines.

use bytes::Bytes;
use kelda_proto::v1::{Header, LogRecord};
use kelda_server::telemetry::clock::now_ms;

use crate::trace::TraceContext;

/// What is the same for every line.
#[derive(Clone, Debug, Default)]
pub(super) struct Template {
    /// Key of every record, unless the line has one.
    pub(super) key: Option<Bytes>,
    /// Stands between key and value in a line.
    pub(super) separator: Option<Bytes>,
    /// Headers of every record.
    pub(super) headers: Vec<Header>,
    /// The trace of every record that has none.
    pub(super) trace: Option<TraceContext>,
    /// Queues get each record so long after it is made.
    pub(super) delay_ms: Option<i64>,
    /// Or at this time.
    pub(super) deliver_at_ms: Option<i64>,
    /// Time to live of every record.
    pub(super) ttl_ms: Option<i64>,
    /// Each record goes to the partition that its line names.
    pub(super) keeps_partitions: bool,
}

impl Template {
    /// The key and the value of a line.
    pub(super) fn split(&self, line: Bytes) -> LogRecord {
        let separator = self.separator.as_deref();
        let (key, value) = match separator.and_then(|separator| cut(&line, separator)) {
            Some((key, value)) => (Some(key), value),
            None => (None, line),
        };
        LogRecord {
            key,
            value: Some(value),
            ..LogRecord::default()
        }
    }

    /// Adds the headers to a record, and the key and the times that it lacks.
    pub(super) fn complete(&self, mut record: LogRecord) -> LogRecord {
        let delayed = self.delay_ms.map(|delay| now_ms().saturating_add(delay));
        record.key = record.key.or_else(|| self.key.clone());
        record.headers.extend_from_slice(&self.headers);
        record.deliver_at_ms = record.deliver_at_ms.or(delayed).or(self.deliver_at_ms);
        record.ttl_ms = record.ttl_ms.or(self.ttl_ms);
        if let Some(trace) = &self.trace {
            trace.add_to(&mut record);
        }
        record
    }
}

/// What is before and behind the first separator.
fn cut(line: &Bytes, separator: &[u8]) -> Option<(Bytes, Bytes)> {
    let at = match separator {
        [byte] => line.iter().position(|other| other == byte),
        _ => line
            .windows(separator.len().max(1))
            .position(|window| window == separator),
    }?;
    Some((line.slice(..at), line.slice(at + separator.len()..)))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn parts(line: &'static str, separator: &'static str) -> (Option<Bytes>, Bytes) {
        let separator = Some(Bytes::from_static(separator.as_bytes()));
        let record = Template {
            separator,
            ..Default::default()
        }
        .split(Bytes::from_static(line.as_bytes()));
        (record.key, record.value.expect("a line is a value"))
    }

    #[test]
    fn the_first_separator_ends_the_key() {
        assert_eq!(
            parts("alice:1:2", ":"),
            (Some("alice".into()), "1:2".into())
        );
        assert_eq!(
            parts("alice => 1", " => "),
            (Some("alice".into()), "1".into())
        );
        assert_eq!(parts(":value", ":"), (Some("".into()), "value".into()));
        assert_eq!(parts("key:", ":"), (Some("key".into()), "".into()));
    }

    #[test]
    fn a_line_without_separator_is_a_value() {
        assert_eq!(parts("value", ":"), (None, "value".into()));
        assert_eq!(parts("", "::"), (None, "".into()));
        let template = Template {
            key: Some("all".into()),
            separator: Some(":".into()),
            ..Default::default()
        };
        let key = |line: &'static str| template.complete(template.split(line.into())).key;
        assert_eq!(key("value"), Some("all".into()));
        assert_eq!(key("own:value"), Some("own".into()));
    }

    proptest! {
        #[test]
        fn key_separator_and_value_make_the_line(line in "[ab:]{0,12}", separator in "[ab:]{1,3}") {
            let template = Template { separator: Some(separator.clone().into()), ..Default::default() };
            let record = template.split(line.clone().into());
            let value = record.value.expect("a line is a value");
            let joined = match &record.key {
                Some(key) => [key.as_ref(), separator.as_bytes(), &value].concat(),
                None => value.to_vec(),
            };
            prop_assert_eq!(joined, line.clone().into_bytes());
            prop_assert_eq!(record.key.is_some(), line.contains(&separator));
        }
    }
}
