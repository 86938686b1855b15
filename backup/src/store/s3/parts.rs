//! Reads a part of an object, or of a listing.

use std::ops::Range;

use bytes::Bytes;
use http::{HeaderValue, Method, Response, StatusCode, header};
use kelda_tier::Listed;

use super::{Bucket, Fault, Kind};

/// S3 lists no more at once.
const KEYS_MAX: usize = 1000;

impl Bucket {
    /// Empty, or with a final slash.
    pub(in crate::store) fn prefix(&self) -> &str {
        &self.prefix
    }

    /// The bytes that the object has within the range, and its size. The size is 0 if it ends before the range.
    pub(in crate::store) async fn get_range(
        &self,
        name: &str,
        range: Range<u64>,
    ) -> Result<(Bytes, u64), Fault> {
        if range.is_empty() {
            return Ok((Bytes::new(), 0));
        }
        let mut call = self.reading(Method::GET, name, range.end - range.start)?;
        let wanted = HeaderValue::try_from(format!("bytes={}-{}", range.start, range.end - 1));
        let wanted = wanted.expect("digits are printable");
        call.request.headers_mut().insert(header::RANGE, wanted);
        let read = move |response: Response<Bytes>| match object_size(&response, &range) {
            Some(size) => Ok((response.into_body(), size)),
            None => Err(Fault::passing("the response has the wrong range")),
        };
        match self.run(&call, read).await {
            Err(fault) if fault.kind == Kind::BeyondEnd => Ok((Bytes::new(), 0)),
            Err(fault) if fault.kind == Kind::TooLarge => Err(Fault::new(
                Kind::TooLarge,
                "the store ignores the header Range",
            )),
            result => result,
        }
    }

    /// A store may end a page early, so this goes on until it has `limit` objects or all.
    pub(in crate::store) async fn list_after(
        &self,
        folder: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Vec<Listed>, Fault> {
        let slash = if folder.is_empty() { "" } else { "/" };
        let prefix = format!("{}{folder}{slash}", self.prefix);
        let start = format!("{}{}", self.prefix, after.unwrap_or_default());
        let (mut listed, mut token) = (Vec::<Listed>::new(), String::new());
        while listed.len() < limit {
            let count = (limit - listed.len()).min(KEYS_MAX).to_string();
            let mut query = vec![("max-keys", count.as_str()), ("prefix", prefix.as_str())];
            if after.is_some() && token.is_empty() {
                query.push(("start-after", start.as_str()));
            }
            let page = self.page(&query, &token).await?;
            for entry in page.contents {
                // Some stores list their folders as objects.
                if entry.key > start
                    && !entry.key.ends_with('/')
                    && let Some(name) = entry.key.strip_prefix(&self.prefix)
                {
                    let (name, bytes) = (name.to_owned(), entry.size);
                    listed.push(Listed { name, bytes });
                }
            }
            token = page.next_continuation_token;
            if token.is_empty() {
                break;
            }
        }
        listed.truncate(limit);
        Ok(listed)
    }

    /// The first objects and folders in any `folder` of the bucket that begin with `start`, or none if the store refuses.
    pub(in crate::store) async fn entries(
        &self,
        folder: &str,
        start: &str,
    ) -> Result<Vec<String>, Fault> {
        let prefix = format!("{folder}{start}");
        let query = [("delimiter", "/"), ("prefix", prefix.as_str())];
        let page = match self.page(&query, "").await {
            Err(fault) if fault.is_refusal() => return Ok(Vec::new()),
            page => page?,
        };
        let folders = page.common_prefixes.into_iter().map(|it| it.prefix);
        let keys = page.contents.into_iter().map(|it| it.key).chain(folders);
        Ok(keys
            .filter_map(|key| key.strip_prefix(folder).map(str::to_owned))
            .collect())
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
