//! The `tracestate` header of the W3C recommendation. A node adds nothing to it, but its spans carry it: backends read the
//! sampling threshold from there.

use http::HeaderMap;
use opentelemetry::trace::TraceState;

/// Name of the header.
pub const TRACESTATE: &str = "tracestate";

/// Every span has a copy, so only as much is kept as the recommendation asks for.
const BYTES_MAX: usize = 512;
/// Longer entries are the first to go.
const LONG_ENTRY_BYTES: usize = 128;
const ENTRIES_MAX: usize = 32;

/// The caller's list, which may be spread over several headers.
pub fn from_headers(headers: &HeaderMap) -> Vec<u8> {
    let values = headers.get_all(TRACESTATE).iter().map(|it| it.as_bytes());
    Vec::from_iter(values).join(&b',')
}

/// As much of a list as a node would keep, unless that is nothing.
pub fn normalized(value: &[u8]) -> Option<String> {
    Some(parse(value).header()).filter(|it| !it.is_empty())
}

/// A malformed list counts as empty, and a long one loses whole entries.
pub(super) fn parse(value: &[u8]) -> TraceState {
    let entries = str::from_utf8(value).unwrap_or_default().split(',');
    let entries = entries.map(str::trim_ascii).filter(|it| !it.is_empty());
    let mut entries: Vec<_> = entries.take(ENTRIES_MAX).collect();
    // The last entry has no comma.
    while entries.iter().map(|it| it.len() + 1).sum::<usize>() > BYTES_MAX + 1 {
        let long = entries.iter().rposition(|it| it.len() > LONG_ENTRY_BYTES);
        entries.remove(long.unwrap_or(entries.len() - 1));
    }
    let list = entries.join(",");
    let is_printable = list.bytes().all(|byte| matches!(byte, b' '..=b'~'));
    list.parse()
        .ok()
        .filter(|_| is_printable)
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept(list: &str) -> String {
        parse(list.as_bytes()).header()
    }

    #[test]
    fn a_list_keeps_its_order_unless_it_is_malformed() {
        assert_eq!(kept("ot=th:8 ,,\ta@b=c"), "ot=th:8,a@b=c");
        for malformed in ["a=b,c", "A=b", "a=b=c", "a=b\nc", "a=é"] {
            assert_eq!(kept(malformed), "", "{malformed}");
        }
    }

    #[test]
    fn a_long_list_loses_its_long_entries_and_then_its_last_ones() {
        let list = |lengths: &[usize]| {
            let entries = lengths
                .iter()
                .map(|it| format!("{:x<it$}", format!("k{it}=")));
            Vec::from_iter(entries).join(",")
        };
        assert_eq!(kept(&list(&[255, 256])), list(&[255, 256]));
        assert_eq!(
            kept(&list(&[200, 120, 121, 122, 123, 124])),
            list(&[120, 121, 122, 123])
        );
    }
}
