//! Entity tags, `If-Match` and `If-None-Match` (RFC 9110, section 13).

use std::fmt;

use http::{HeaderMap, Response, StatusCode, header};
use tonic::{Status, body::Body};

use super::REVISION_HEADER;
use crate::{query::invalid, status};

const IF_MATCH: &str = "If-Match";
const IF_NONE_MATCH: &str = "If-None-Match";
const IF_UNMODIFIED_SINCE: &str = "If-Unmodified-Since";
const TAGS_MAX: usize = 64;
/// Apache and Caddy append the coding to the tag of a response that they compress.
const CODINGS: [&str; 4] = ["-gzip", "-br", "-zstd", "-deflate"];
const EXPECTED: &str =
    "expected an ETag such as \"7:41\", a revision such as 41, or a single * without quotes";

/// A revision, with the id of its topic: a topic that is created again repeats the revisions.
#[derive(Clone, Copy, Debug)]
pub(super) struct Tag {
    /// `None` for a bare revision, which holds in whichever topic has the name.
    pub(super) topic_id: Option<u64>,
    pub(super) revision: i64,
}

/// The value of a condition.
#[derive(Debug)]
pub(super) enum Tags {
    Any,
    /// Only those that can match.
    Listed(Vec<Tag>),
}

/// The conditions of a request.
#[derive(Debug)]
pub(super) struct Conditions {
    pub(super) if_match: Option<Tags>,
    pub(super) if_none_match: Option<Tags>,
}

impl Tag {
    pub(super) fn new(topic_id: u64, revision: i64) -> Self {
        Self {
            topic_id: Some(topic_id),
            revision,
        }
    }

    fn parse(text: &str) -> Option<Self> {
        let (topic_id, revision) = match text.split_once(':') {
            Some((topic_id, revision)) => (Some(topic_id.parse().ok()?), revision),
            None => (None, text),
        };
        let revision = revision.parse().ok().filter(|it| *it >= 0)?;
        Some(Self { topic_id, revision })
    }

    /// Names this revision in the headers of a response.
    pub(super) fn mark(self, response: &mut Response<Body>) {
        let (headers, tag) = (response.headers_mut(), format!("\"{self}\""));
        headers.insert(header::ETAG, tag.try_into().expect("a tag is ASCII"));
        headers.insert(REVISION_HEADER, self.revision.into());
    }
}

impl fmt::Display for Tag {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(topic_id) = self.topic_id {
            write!(formatter, "{topic_id}:")?;
        }
        write!(formatter, "{}", self.revision)
    }
}

impl Tags {
    fn parse(headers: &HeaderMap, name: &str) -> Result<Option<Self>, Status> {
        if !headers.contains_key(name) {
            return Ok(None);
        }
        let lists = headers.get_all(name).iter();
        let all = Vec::from_iter(
            lists
                .flat_map(|it| elements(it.as_bytes()))
                .take(TAGS_MAX + 1),
        );
        match all[..] {
            // It is most likely an unset variable of a script.
            [] => return Err(invalid(name, EXPECTED)),
            [b"*"] => return Ok(Some(Self::Any)),
            _ if all.len() > TAGS_MAX => {
                return Err(invalid(name, &format!("give at most {TAGS_MAX} tags")));
            }
            _ => {}
        }
        let mut tags = Vec::new();
        for element in all {
            let element = String::from_utf8_lossy(element);
            // Kelda sends no weak tag: a proxy has compressed the value. The tag still names one revision, so it also
            // serves If-Match, which RFC 9110 would compare strongly.
            let text = element.strip_prefix("W/").unwrap_or(&element);
            let tag = match text.strip_prefix('"').and_then(|it| it.strip_suffix('"')) {
                // The tag of another server is valid, and matches nothing. So would "*", and its sender would overwrite the key.
                Some(quoted) if quoted != "*" && !quoted.contains('"') => {
                    Tag::parse(without_coding(quoted))
                }
                _ => Some(Tag::parse(text).ok_or_else(|| invalid(name, EXPECTED))?),
            };
            tags.extend(tag);
        }
        Ok(Some(Self::Listed(tags)))
    }

    /// `present` is `None` for an absent key.
    pub(super) fn matches(&self, present: Option<Tag>) -> bool {
        match (self, present) {
            (_, None) => false,
            (Self::Any, _) => true,
            (Self::Listed(tags), Some(present)) => tags.iter().any(|it| {
                it.revision == present.revision
                    && (it.topic_id.is_none() || it.topic_id == present.topic_id)
            }),
        }
    }
}

fn without_coding(tag: &str) -> &str {
    let bare = CODINGS.iter().find_map(|it| tag.strip_suffix(it));
    bare.unwrap_or(tag)
}

/// Splits a list at the commas outside of quotes.
fn elements(list: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut is_quoted = false;
    let parts = list.split(move |byte| {
        is_quoted ^= *byte == b'"';
        *byte == b',' && !is_quoted
    });
    parts.map(<[u8]>::trim_ascii).filter(|it| !it.is_empty())
}

impl Conditions {
    pub(super) fn parse(headers: &HeaderMap) -> Result<Self, Status> {
        if headers.contains_key(IF_UNMODIFIED_SINCE) && !headers.contains_key(IF_MATCH) {
            let cause = "a date cannot tell revisions apart: send the key's ETag as If-Match";
            return Err(invalid(IF_UNMODIFIED_SINCE, cause));
        }
        Ok(Self {
            if_match: Tags::parse(headers, IF_MATCH)?,
            if_none_match: Tags::parse(headers, IF_NONE_MATCH)?,
        })
    }

    /// For a route that has no tag.
    pub(super) fn refuse(headers: &HeaderMap) -> Result<(), Status> {
        let mut names = [IF_MATCH, IF_NONE_MATCH, IF_UNMODIFIED_SINCE].into_iter();
        match names.find(|it| headers.contains_key(*it)) {
            Some(name) => Err(invalid(
                name,
                "only /topics/TOPIC/keys/KEY takes a condition",
            )),
            None => Ok(()),
        }
    }

    pub(super) fn hold_for(&self, present: Option<Tag>) -> bool {
        let matches = |tags: &Tags| tags.matches(present);
        self.if_match.as_ref().is_none_or(matches)
            && !self.if_none_match.as_ref().is_some_and(matches)
    }
}

/// The response to a condition that does not hold.
pub(super) fn failed(mismatch: &Status, present: Option<Tag>) -> Response<Body> {
    let mut response = status::response(mismatch);
    *response.status_mut() = StatusCode::PRECONDITION_FAILED;
    if let Some(tag) = present {
        tag.mark(&mut response);
    }
    response
}
