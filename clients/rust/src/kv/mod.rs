//! Reading and writing by key, on a topic with a key index.

mod watch;
mod write;

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use kelda_proto::v1::{
    ErrorReason, GetKeyRequest, KeyEntry, ListKeyRevisionsRequest, ListKeysRequest, LogRecord,
};

use crate::client::{Client, table_service};
use crate::error::Error;
pub use watch::{KeyEvent, KeyEvents};
pub(crate) use write::Writers;
pub use write::{Condition, PutOptions};

/// A stream of entries, which asks for each page when it needs it. It ends after an error.
pub type Entries = BoxStream<'static, Result<Entry, Error>>;

/// The keys of a topic with a key index. Made by [`Client::kv`].
///
/// Gets, puts and deletes are linearizable. They are repeated as [`crate::Options::retry`] says, and take effect at most once.
#[derive(Clone)]
pub struct Kv {
    client: Client,
    topic: String,
    topic_id: Option<u64>,
}

/// A record of a key.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Entry {
    /// Key, value, headers and timestamp; [`crate::RecordValue`] decodes the value. A deletion has none.
    pub record: LogRecord,
    /// Offset of the record. The revisions of a key rise, may begin at 0, and are not consecutive.
    pub revision: u64,
    /// Partition of the key.
    pub partition: u32,
    /// When its time to live ends, in milliseconds since the Unix epoch.
    pub expire_time_ms: Option<i64>,
    /// Whether it is the deletion that has ended a time to live.
    pub expired: bool,
    /// Id of the topic in which the revision is valid.
    pub topic_id: u64,
    /// Newest version of the topic's schema. 0: it has none.
    pub schema_version: i32,
}

/// The entries of all pages of a call.
macro_rules! pages {
    ($kv:ident.$method:ident($request:expr)) => {{
        let first = ($kv.client.clone(), Some($request));
        let pages = stream::try_unfold(first, |(client, request)| async move {
            let Some(mut request) = request else {
                return Ok::<_, Error>(None);
            };
            let called = client.call(|channel| {
                let request = client.request(request.clone());
                async move { table_service(channel).$method(request).await }
            });
            let page = called.await.result?;
            (request.page_token, request.topic_id) = (page.next_page_token, Some(page.topic_id));
            let next = (!request.page_token.is_empty()).then_some(request);
            let entry = move |it| Entry::new(it, page.topic_id, page.schema_version);
            let entries = stream::iter(page.entries).map(entry);
            Ok(Some((entries, (client, next))))
        });
        pages.try_flatten().boxed()
    }};
}

impl Client {
    /// Reads and writes the keys of `topic`. Without its key index, the calls fail with the reason `KeyIndexDisabled`.
    pub fn kv(&self, topic: &str) -> Kv {
        Kv {
            client: self.clone(),
            topic: topic.to_owned(),
            topic_id: None,
        }
    }
}

impl Kv {
    /// Makes all calls fail with the reason `TopicReplaced` if the topic has another id.
    #[must_use]
    pub fn topic_id(mut self, topic_id: u64) -> Self {
        self.topic_id = Some(topic_id);
        self
    }

    /// Returns the newest record of a key, or nothing if the key is absent.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Entry>, Error> {
        let request = GetKeyRequest {
            topic: self.topic.clone(),
            key: Some(copy(key)),
            topic_id: self.topic_id,
        };
        let called = self.client.call(|channel| {
            let request = self.client.request(request.clone());
            async move { table_service(channel).get_key(request).await }
        });
        let found = match called.await.result {
            Err(error) if error.reason() == Some(ErrorReason::KeyNotFound) => return Ok(None),
            result => result?,
        };
        let entry = found.entry.unwrap_or_default();
        Entry::new(entry, found.topic_id, found.schema_version).map(Some)
    }

    /// Lists the present keys that start with `prefix`, by partition and revision. The broker scans the topic for them. A key
    /// that changes meanwhile may come again.
    pub fn list(&self, prefix: impl AsRef<[u8]>) -> Entries {
        self.scan(copy(prefix), false)
    }

    /// As [`Kv::list`], without values and headers.
    pub fn keys(&self, prefix: impl AsRef<[u8]>) -> Entries {
        self.scan(copy(prefix), true)
    }

    fn scan(&self, prefix: Bytes, keys_only: bool) -> Entries {
        pages!(self.list_keys(ListKeysRequest {
            topic: self.topic.clone(),
            prefix,
            keys_only,
            topic_id: self.topic_id,
            ..Default::default()
        }))
    }

    /// Lists the records of a key since it was last absent, oldest first, or only those `after` a revision. On a compacted
    /// topic, a key has only its newest record.
    pub fn revisions(&self, key: impl AsRef<[u8]>, after: Option<u64>) -> Entries {
        pages!(self.list_key_revisions(ListKeyRevisionsRequest {
            topic: self.topic.clone(),
            key: Some(copy(key)),
            after_revision: after.map(wire_revision),
            topic_id: self.topic_id,
            ..Default::default()
        }))
    }
}

impl Entry {
    fn new(told: KeyEntry, topic_id: u64, schema_version: i32) -> Result<Self, Error> {
        Ok(Entry {
            record: LogRecord {
                key: Some(told.key),
                value: told.value,
                headers: told.headers,
                timestamp_ms: Some(told.timestamp_ms),
                ..LogRecord::default()
            },
            revision: revision(told.revision)?,
            partition: told.partition.cast_unsigned(),
            expire_time_ms: told.expire_time_ms,
            expired: told.expired,
            topic_id,
            schema_version,
        })
    }

    /// The key of its record.
    pub fn key(&self) -> &[u8] {
        self.record.key.as_deref().unwrap_or_default()
    }
}

fn copy(key: impl AsRef<[u8]>) -> Bytes {
    Bytes::copy_from_slice(key.as_ref())
}

fn revision(told: Option<i64>) -> Result<u64, Error> {
    let revision = told.and_then(|it| u64::try_from(it).ok());
    revision.ok_or(Error::Protocol {
        detail: "a revision is missing or negative",
    })
}

/// No record has a revision that does not fit.
fn wire_revision(revision: u64) -> i64 {
    i64::try_from(revision).unwrap_or(i64::MAX)
}
