//! The documents that S3 and the sources of credentials respond with.

use chrono::{DateTime, Utc};
use serde::Deserialize;

/// An error starts within so many bytes. Objects are much longer, and need not be searched.
const ERROR_BYTES_MAX: usize = 16 << 10;

#[derive(Default)]
pub(super) struct ErrorDocument {
    pub(super) code: String,
    pub(super) message: String,
}

/// One page of a listing.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Page {
    #[serde(default)]
    pub(super) contents: Vec<Entry>,
    /// Only a listing with a delimiter has them.
    #[serde(default)]
    pub(super) common_prefixes: Vec<Folder>,
    #[serde(default)]
    is_truncated: String,
    /// Empty on the last page.
    #[serde(default)]
    pub(super) next_continuation_token: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Entry {
    pub(super) key: String,
    pub(super) size: u64,
    pub(super) last_modified: DateTime<Utc>,
    #[serde(default)]
    pub(super) storage_class: String,
}

#[derive(Deserialize)]
pub(super) struct Folder {
    #[serde(default, rename = "Prefix")]
    pub(super) prefix: String,
}

/// Temporary keys, in the XML of STS or in the JSON of a container or an instance.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Issued {
    pub(super) access_key_id: String,
    pub(super) secret_access_key: String,
    #[serde(alias = "Token")]
    pub(super) session_token: Option<String>,
    pub(super) expiration: Option<DateTime<Utc>>,
}

/// The root element says which one it is, so that the page of a proxy never reads as an empty listing.
#[derive(Deserialize)]
enum Document {
    #[serde(alias = "ListObjectsV2Output", alias = "ListObjectsV2Response")]
    ListBucketResult(Page),
    DeleteResult(Deletions),
    #[serde(alias = "AssumeRoleWithWebIdentityResponse")]
    AssumeRoleResponse(Assumed),
}

#[derive(Deserialize)]
struct Deletions {
    #[serde(default, rename = "Error")]
    errors: Vec<serde::de::IgnoredAny>,
}

#[derive(Deserialize)]
struct Assumed {
    #[serde(rename = "AssumeRoleResult", alias = "AssumeRoleWithWebIdentityResult")]
    result: Session,
}

#[derive(Deserialize)]
struct Session {
    #[serde(rename = "Credentials")]
    credentials: Issued,
}

fn document(body: &[u8]) -> Option<Document> {
    quick_xml::de::from_reader(body).ok()
}

/// Nothing unless it is whole, and says how the listing goes on.
pub(super) fn page(body: &[u8]) -> Option<Page> {
    let Document::ListBucketResult(page) = document(body)? else {
        return None;
    };
    let is_truncated = page.is_truncated.trim().eq_ignore_ascii_case("true");
    (!is_truncated || !page.next_continuation_token.is_empty()).then_some(page)
}

/// Whether a bulk delete has deleted all its objects.
pub(super) fn has_deleted_all(body: &[u8]) -> bool {
    matches!(document(body), Some(Document::DeleteResult(it)) if it.errors.is_empty())
}

pub(super) fn session(body: &[u8]) -> Option<Issued> {
    match document(body)? {
        Document::AssumeRoleResponse(it) => Some(it.result.credentials),
        _ => None,
    }
}

/// Reads also an error that is cut off or badly escaped.
pub(super) fn error(body: &[u8]) -> Option<ErrorDocument> {
    let body = body.trim_ascii_start();
    let text = String::from_utf8_lossy(&body[..body.len().min(ERROR_BYTES_MAX)]);
    let text = text.trim_start_matches('\u{feff}');
    let root = match text.strip_prefix("<?") {
        Some(rest) => rest.split_once("?>")?.1.trim_start(),
        None => text,
    };
    let element = |tag: &str| {
        let rest = root.split_once(tag).unwrap_or_default().1;
        let raw = rest.split('<').next().unwrap_or_default().trim();
        quick_xml::escape::unescape(raw).map_or_else(|_| raw.to_owned(), Into::into)
    };
    root.starts_with("<Error").then(|| ErrorDocument {
        code: element("<Code>"),
        message: element("<Message>"),
    })
}
