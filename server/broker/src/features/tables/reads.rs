//! Reads keys and their histories for a client.

use std::sync::Arc;

use futures::FutureExt as _;
use kelda_admission::{Answer, Client, Exceeded};
use kelda_proto::{
    internal::v1::{
        TableResponse,
        table_request::{Question, Revisions},
    },
    limits::RECORD_BYTES_MAX,
    v1,
};
use kelda_telemetry::Trace;
use kelda_types::{Amount, PartitionNumber};

use super::{Tables, entry::amount, token};
use crate::{
    Cost, Error, Proof, Reader, TableError, Throttle,
    directory::TopicHandle,
    may,
    produce::table_rules::{checked_key, partition_of},
};

const PAGE_SIZE_DEFAULT: u64 = 1000;
pub(super) const PAGE_SIZE_MAX: u64 = 10_000;
pub(super) const PAGE_BYTES: u64 = 1 << 20;
/// The memory of a page of keys, whose last entry may be the largest record.
pub const KEYS_PAGE_BYTES_MAX: usize = PAGE_BYTES as usize + RECORD_BYTES_MAX;
/// A get reserves memory only for a larger entry, since the budget has room for few of the largest.
pub(super) const UNRESERVED_BYTES_MAX: u64 = 32 << 10;

/// Reads the keys of one topic for one client.
pub struct KeyReader {
    pub(super) tables: Arc<Tables>,
    pub(super) proof: Proof<may::Consume>,
    pub(super) topic: Arc<TopicHandle>,
    pub(super) reader: Reader,
    pub(super) throttle: Throttle,
}

impl Tables {
    /// Begins a call, which counts for the quotas.
    pub async fn key_reader(
        self: &Arc<Self>,
        proof: Proof<may::Consume>,
        topic_id: Option<u64>,
        client: Arc<Client>,
        throttle: Throttle,
    ) -> Result<KeyReader, Error> {
        throttle.admit(proof.name(), Cost::FirstRead)?;
        Ok(KeyReader {
            topic: self.indexed(proof.name(), topic_id).await?,
            reader: self.reader.for_client(client),
            tables: Arc::clone(self),
            proof,
            throttle,
        })
    }
}

impl KeyReader {
    /// The newest record of a key.
    pub async fn get(
        &self,
        request: &v1::GetKeyRequest,
        answer: &Answer,
    ) -> Result<v1::GetKeyResponse, Error> {
        let _span = Trace::current().messaging("receive", self.proof.name());
        let entry = self.newest(request, answer).await;
        self.tables.count("get", &entry);
        Ok(v1::GetKeyResponse {
            entry: Some(entry?),
            topic_id: self.topic.topic.id.0,
            schema_version: self.topic.topic.schema_version(),
        })
    }

    pub(super) async fn newest(
        &self,
        request: &v1::GetKeyRequest,
        answer: &Answer,
    ) -> Result<v1::KeyEntry, Error> {
        let key = checked_key("key", request.key.as_ref())?;
        let partition = partition_of(&self.topic, &key);
        let ask = || self.ask(partition, Question::Get(key.clone()), Amount::default());
        let mut found = ask().await?;
        let bytes = amount(&found.entries).bytes;
        if bytes > UNRESERVED_BYTES_MAX && answer.hold(bytes as usize).now_or_never().is_none() {
            drop(found);
            answer.hold(bytes as usize).await;
            found = ask().await?;
        }
        self.deliver(&found)
            .map_err(|it| self.throttle.refusal(it))?;
        found.entries.pop().ok_or_else(|| {
            let topic = self.proof.name().to_owned();
            TableError::KeyNotFound { topic }.into()
        })
    }

    /// A page of the records of a key.
    pub async fn revisions(
        &self,
        request: &v1::ListKeyRevisionsRequest,
    ) -> Result<v1::ListKeyRevisionsResponse, Error> {
        let key = checked_key("key", request.key.as_ref())?;
        let continued = token::decode(&self.topic, ("page_token", &request.page_token), 1)?.pop();
        let after = request.after_revision.and_then(|it| u64::try_from(it).ok());
        let (partition, most) = (
            partition_of(&self.topic, &key),
            self.page(request.page_size)?,
        );
        let question = Question::Revisions(Revisions {
            key,
            from_offset: continued.or(after.map(|it| it + 1)).unwrap_or(0),
            continues: continued.is_some(),
        });
        let found = self.ask(partition, question, most).await?;
        self.deliver(&found)
            .map_err(|it| self.throttle.refusal(it))?;
        Ok(v1::ListKeyRevisionsResponse {
            entries: found.entries,
            next_page_token: match found.next_offset {
                0 => String::new(),
                next => token::encode(&self.topic, [next]),
            },
            topic_id: self.topic.topic.id.0,
            schema_version: self.topic.topic.schema_version(),
        })
    }

    /// The most that a page may have.
    pub(super) fn page(&self, page_size: i32) -> Result<Amount, Error> {
        let records = match u64::try_from(page_size) {
            Ok(0) => PAGE_SIZE_DEFAULT,
            Ok(size) => size.min(PAGE_SIZE_MAX),
            Err(_) => return Err(Error::invalid("page_size", "must not be negative")),
        };
        let portion = self.throttle.portion(self.proof.name());
        Ok(Amount {
            records: portion.records.clamp(1, records),
            bytes: portion.bytes.clamp(1, PAGE_BYTES),
        })
    }

    pub(super) async fn ask(
        &self,
        partition: PartitionNumber,
        question: Question,
        most: Amount,
    ) -> Result<TableResponse, Error> {
        let place = (&*self.topic, partition);
        self.tables.ask(&self.reader, place, question, most).await
    }

    pub(super) fn deliver(&self, found: &TableResponse) -> Result<(), Exceeded> {
        let (topic, amount) = (self.proof.name(), amount(&found.entries));
        self.throttle
            .deliver_scanned(topic, amount, found.scanned_bytes)
    }
}
