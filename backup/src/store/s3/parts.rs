//! Reads a part of an object.

use std::ops::Range;

use bytes::Bytes;
use http::{HeaderValue, Method, Response, StatusCode, header};

use super::{Bucket, Fault, Kind};

impl Bucket {
    /// The bytes that the object has within a range that is not empty, and its size.
    pub(in crate::store) async fn get_range(
        &self,
        name: &str,
        range: Range<u64>,
    ) -> Result<(Bytes, u64), Fault> {
        let mut call = self.reading(Method::GET, name, range.end - range.start)?;
        let wanted = HeaderValue::try_from(format!("bytes={}-{}", range.start, range.end - 1));
        let wanted = wanted.expect("digits are printable");
        call.request.headers_mut().insert(header::RANGE, wanted);
        let read = move |response: Response<Bytes>| match object_size(&response, &range) {
            Some(size) => Ok((response.into_body(), size)),
            None => Err(Fault::passing("the response has the wrong range")),
        };
        match self.run(&call, read).await {
            Err(fault) if fault.kind == Kind::TooLarge => Err(Fault::new(
                Kind::TooLarge,
                "the store ignores the header Range",
            )),
            result => result,
        }
    }
}

/// Nothing unless the body is all that the object has of the range. A response that was cut must not look like a damaged object.
fn object_size(response: &Response<Bytes>, range: &Range<u64>) -> Option<u64> {
    let (headers, length) = (response.headers(), response.body().len() as u64);
    if response.status() != StatusCode::PARTIAL_CONTENT {
        let has_length = headers.contains_key(header::CONTENT_LENGTH)
            || headers.contains_key(header::TRANSFER_ENCODING);
        return (range.start == 0 && has_length).then_some(length);
    }
    let sent = headers.get(header::CONTENT_RANGE)?.to_str().ok()?;
    let size: u64 = sent.rsplit_once('/')?.1.parse().ok()?;
    let is_whole = length == range.end.min(size).saturating_sub(range.start);
    (is_whole && sent.starts_with(&format!("bytes {}-", range.start))).then_some(size)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_is_short_only_where_the_object_ends() {
        for (status, sent, range, size) in [
            (206_u16, "bytes 2-4/9", 2..5, Some(9)),
            (206, "bytes 2-4/5", 2..8, Some(5)),
            (206, "bytes 2-4/9", 2..8, None),
            (206, "bytes 0-2/9", 2..5, None),
            (200, "", 0..8, Some(3)),
            (200, "", 2..5, None),
        ] {
            let response = Response::builder()
                .status(status)
                .header(header::CONTENT_LENGTH, "3")
                .header(header::CONTENT_RANGE, sent)
                .body(Bytes::from_static(b"abc"));
            assert_eq!(object_size(&response.unwrap(), &range), size, "{sent}");
        }
    }
}
