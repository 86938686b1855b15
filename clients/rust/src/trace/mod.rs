//! Spans, `traceparent` and `tracestate`. `on` has the spans; `off` stands in for it without the feature `opentelemetry`.

mod inherited;
#[cfg(not(feature = "opentelemetry"))]
mod off;
#[cfg(feature = "opentelemetry")]
mod on;

use kelda_proto::v1::LogRecord;

pub(crate) use inherited::Inherited;
#[cfg(not(feature = "opentelemetry"))]
pub(crate) use off::{Processing, Sending};
#[cfg(feature = "opentelemetry")]
pub(crate) use on::{Processing, Sending};

const TRACEPARENT: &str = "traceparent";
const TRACESTATE: &str = "tracestate";

pub(crate) fn is_traced(record: &LogRecord) -> bool {
    header(record, TRACEPARENT).is_some()
}

fn header<'a>(record: &'a LogRecord, key: &str) -> Option<&'a [u8]> {
    let header = record.headers.iter().find(|it| it.key == key)?;
    Some(&header.value)
}

/// The trace id, the span id and the flags of a W3C `traceparent`, as hex digits. A malformed one counts as none.
fn fields(header: &[u8]) -> Option<[&str; 3]> {
    let mut fields = str::from_utf8(header).ok()?.split('-');
    let is_hex = |byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    let mut field = |length| {
        let field = fields.next();
        field.filter(|it| it.len() == length && it.bytes().all(is_hex))
    };
    let (version, trace, span, flags) = (field(2)?, field(32)?, field(16)?, field(2)?);
    // Later versions may have more fields.
    if version == "ff" || (version == "00" && fields.next().is_some()) {
        return None;
    }
    let is_set = |id: &str| id.bytes().any(|it| it != b'0');
    (is_set(trace) && is_set(span)).then_some([trace, span, flags])
}
