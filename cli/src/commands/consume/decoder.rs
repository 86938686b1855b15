//! Shows the values of typed topics as ProtoJSON, also while their schemas change.
//!
//! Records come with the number of their topic's newest version, so a topic without a schema costs no call. A dead-letter topic mixes
//! topics, so their versions are asked for with each batch.

use std::{
    collections::{HashMap, hash_map::Entry},
    sync::Once,
    time::Duration,
};

use clap::Args;
use kelda_client::{Client, Error};
use kelda_proto::{
    DEAD_LETTER_SUFFIX,
    v1::{ErrorReason, GetSchemaResponse, LogRecord, Topic},
};
use kelda_rest::record::Decoded;
use kelda_schema::{
    Schema,
    json::{self, DecodeOptions},
};
use serde_json::value::RawValue;
use tokio::{sync::Mutex, time::sleep};
use tonic::Code;

use crate::{
    client::is_refusal,
    commands::schema::{NEWEST, fetch, from_wire},
    failure::Failure,
    output::write_stderr,
};

/// Most topics whose schemas are kept.
const TOPICS_MAX: usize = 1000;
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// See dead_letter.proto.
const SOURCE_HEADER: &str = "kelda-dlq-topic";

/// Options of every command that shows typed values.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct ValueOptions {
    /// Leave values as they are stored, although their topic has a schema
    #[arg(long)]
    pub(crate) raw: bool,
    /// In the JSON of typed values, include the fields that are 0, false, empty or an enum's first value
    ///
    /// A field that can be unset, such as a message, an optional field or a member of a oneof, is still left out if it is unset.
    #[arg(long, conflicts_with = "raw")]
    emit_defaults: bool,
}

/// The schemas of the topics that a command reads.
pub(crate) struct Decoder {
    client: Client,
    options: ValueOptions,
    /// Whether it outlasts an outage.
    is_patient: bool,
    known: Mutex<HashMap<String, (Version, Typed)>>,
    unknown_fields_note: Once,
}

/// Decodes records that came together.
pub(crate) struct Batch<'a> {
    decoder: &'a Decoder,
    topic: &'a str,
    version: Version,
    sources: HashMap<&'a str, Option<Typed>>,
}

/// A version, as records name it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Version {
    /// Needed by a reader that goes on when its topic is created again.
    pub(crate) topic_id: Option<u64>,
    /// 0: the topic has no schema.
    pub(crate) number: i32,
}

#[derive(Clone)]
struct Typed {
    schema: Schema,
    /// This changes without a new version, so a no lasts for one batch.
    allows_unknown_fields: Option<bool>,
}

impl Decoder {
    pub(crate) fn new(client: &Client, options: ValueOptions) -> Self {
        Self {
            client: client.clone(),
            options,
            is_patient: false,
            known: Mutex::default(),
            unknown_fields_note: Once::new(),
        }
    }

    pub(crate) fn patient(self, is_patient: bool) -> Self {
        Self { is_patient, ..self }
    }

    /// For records that came with this version.
    pub(crate) fn batch<'a>(&'a self, topic: &'a str, version: Version) -> Batch<'a> {
        Batch {
            decoder: self,
            topic,
            version,
            sources: HashMap::new(),
        }
    }

    async fn typed(&self, topic: &str, version: Version) -> Result<Option<Typed>, Failure> {
        // Held during the call, so that concurrent jobs make only one.
        let mut known = self.known.lock().await;
        if let Some((_, typed)) = known.get(topic).filter(|it| it.0 == version) {
            return Ok(Some(typed.clone()));
        }
        let Some(fetched) = self.fetch(topic, version.number).await? else {
            // It was replaced or deleted while the records were on their way.
            let newest = self.fetch(topic, NEWEST).await?;
            return newest.as_ref().map(Typed::new).transpose();
        };
        let typed = Typed::new(&fetched)?;
        if known.len() >= TOPICS_MAX {
            known.clear();
        }
        known.insert(topic.to_owned(), (version, typed.clone()));
        Ok(Some(typed))
    }

    async fn newest(&self, topic: &str) -> Result<Option<Typed>, Failure> {
        let Some(Topic {
            id,
            schema: Some(current),
            ..
        }) = self.describe(topic).await?
        else {
            return Ok(None);
        };
        let version = Version {
            topic_id: Some(id),
            number: current.version,
        };
        self.typed(topic, version).await
    }

    async fn allows_unknown_fields(&self, topic: &str) -> Result<bool, Error> {
        let current = self.describe(topic).await?.and_then(|it| it.schema);
        let allows = current.is_some_and(|it| it.allow_unknown_fields);
        if let Some((_, typed)) = self.known.lock().await.get_mut(topic) {
            typed.allows_unknown_fields = allows.then_some(true);
        }
        Ok(allows)
    }

    /// None also if the caller may not see the topic. A list says so without a refusal in the audit log.
    pub(crate) async fn describe(&self, topic: &str) -> Result<Option<Topic>, Error> {
        loop {
            match Box::pin(self.client.topics().list(topic)).await {
                Ok(topics) => return Ok(topics.into_iter().find(|it| it.name == topic)),
                // Any producer may have written the name into a header.
                Err(error) if error.code() == Code::InvalidArgument => return Ok(None),
                Err(error) => self.pause_after(error).await?,
            }
        }
    }

    async fn fetch(&self, topic: &str, number: i32) -> Result<Option<GetSchemaResponse>, Error> {
        loop {
            let error = match fetch(&self.client, topic, number).await {
                Ok(fetched) => return Ok(Some(fetched)),
                Err(error) => error,
            };
            match error.reason() {
                Some(ErrorReason::SchemaNotFound | ErrorReason::UnknownTopic) => return Ok(None),
                _ => self.pause_after(error).await?,
            }
        }
    }

    /// Returns the error unless the call should be repeated.
    async fn pause_after(&self, error: Error) -> Result<(), Error> {
        if !self.is_patient || !error.retryable() || is_refusal(&error) {
            return Err(error);
        }
        sleep(RETRY_PAUSE).await;
        Ok(())
    }
}

impl<'a> Batch<'a> {
    /// The value as JSON, or the cause why it is no message. None without a schema, and for a tombstone. Safe to cancel.
    pub(crate) async fn decode(
        &mut self,
        record: &'a LogRecord,
    ) -> Result<Option<Decoded>, Failure> {
        let source = match self.version.number {
            _ if self.decoder.options.raw => None,
            0 if self.topic.ends_with(DEAD_LETTER_SUFFIX) => source_topic(record),
            0 => None,
            _ => Some(self.topic),
        };
        match source.zip(record.value.as_deref()) {
            // Boxed, so that an untyped record does not pay for a large future.
            Some((source, value)) => Box::pin(self.decode_value(source, value)).await,
            None => Ok(None),
        }
    }

    async fn decode_value(
        &mut self,
        source: &'a str,
        value: &[u8],
    ) -> Result<Option<Decoded>, Failure> {
        let typed = match self.sources.entry(source) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(match self.version.number {
                0 => self.decoder.newest(source).await?,
                _ => self.decoder.typed(source, self.version).await?,
            }),
        };
        let Some(typed) = typed else {
            return Ok(None);
        };
        let emits_defaults = self.decoder.options.emit_defaults;
        let decode = |schema: &Schema, allows_unknown| {
            let options = DecodeOptions {
                allows_unknown,
                emits_defaults,
                ..DecodeOptions::default()
            };
            json::decode_counted(schema, value, options).0
        };
        let mut text = decode(&typed.schema, false);
        if text.is_err()
            && let Ok(known) = decode(&typed.schema, true)
        {
            if typed.allows_unknown_fields.is_none() {
                typed.allows_unknown_fields =
                    Some(self.decoder.allows_unknown_fields(source).await?);
            }
            if typed.allows_unknown_fields == Some(true) {
                self.decoder.unknown_fields_note.call_once(|| {
                    write_stderr(
                        "note: fields that the schema does not have are left out; --raw keeps them",
                    );
                });
                text = Ok(known);
            }
        }
        let text = text.map_err(|it| it.to_string());
        Ok(Some(text.and_then(|it| {
            RawValue::from_string(it).map_err(|it| it.to_string())
        })))
    }
}

impl Typed {
    fn new(fetched: &GetSchemaResponse) -> Result<Self, Failure> {
        Ok(Self {
            schema: from_wire(fetched)?,
            allows_unknown_fields: None,
        })
    }
}

/// The topic of a dead letter. One that has died again in a queue on a dead-letter topic has the header twice.
fn source_topic(record: &LogRecord) -> Option<&str> {
    let headers = record.headers.iter().filter(|it| it.key == SOURCE_HEADER);
    let mut names = headers.filter_map(|it| str::from_utf8(&it.value).ok());
    names.rfind(|it| !it.ends_with(DEAD_LETTER_SUFFIX))
}
