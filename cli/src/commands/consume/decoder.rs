//! Shows the values of typed topics as ProtoJSON, also while their schemas change.
//!
//! Records come with the number of their topic's newest version, so a topic without a schema costs no call.

use std::{collections::HashMap, time::Duration};

use kelda_client::{Client, Error};
use kelda_proto::v1::{ErrorReason, GetSchemaResponse, LogRecord};
use kelda_rest::record::Decoded;
use kelda_schema::{Schema, json};
use serde_json::value::RawValue;
use tokio::{sync::Mutex, time::sleep};

use crate::{
    client::is_refusal,
    commands::schema::{NEWEST, fetch, from_wire},
    failure::Failure,
};

/// Most topics whose schemas are kept.
const TOPICS_MAX: usize = 1000;
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The schemas of the topics that a command reads.
pub(crate) struct Decoder {
    client: Client,
    /// Whether the user wants the stored bytes.
    is_raw: bool,
    /// Whether it outlasts an outage.
    is_patient: bool,
    known: Mutex<HashMap<String, (Version, Schema)>>,
}

/// A version, as records name it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Version {
    /// Needed by a reader that goes on when its topic is created again.
    pub(crate) topic_id: Option<u64>,
    /// 0: the topic has no schema.
    pub(crate) number: i32,
}

impl Decoder {
    pub(crate) fn new(client: &Client, is_raw: bool) -> Self {
        Self {
            client: client.clone(),
            is_raw,
            is_patient: false,
            known: Mutex::default(),
        }
    }

    pub(super) fn patient(self, is_patient: bool) -> Self {
        Self { is_patient, ..self }
    }

    /// The schema for records that came with this version. Safe to cancel.
    pub(crate) async fn schema(
        &self,
        topic: &str,
        version: Version,
    ) -> Result<Option<Schema>, Failure> {
        if self.is_raw || version.number == 0 {
            return Ok(None);
        }
        // Held during the call, so that concurrent jobs make only one.
        let mut known = self.known.lock().await;
        if let Some((_, schema)) = known.get(topic).filter(|it| it.0 == version) {
            return Ok(Some(schema.clone()));
        }
        let Some(fetched) = self.fetch(topic, version.number).await? else {
            // It was replaced or deleted while the records were on their way.
            let newest = self.fetch(topic, NEWEST).await?;
            return newest.as_ref().map(from_wire).transpose();
        };
        let schema = from_wire(&fetched)?;
        if known.len() >= TOPICS_MAX {
            known.clear();
        }
        known.insert(topic.to_owned(), (version, schema.clone()));
        Ok(Some(schema))
    }

    async fn fetch(&self, topic: &str, number: i32) -> Result<Option<GetSchemaResponse>, Error> {
        loop {
            let error = match fetch(&self.client, topic, number).await {
                Ok(fetched) => return Ok(Some(fetched)),
                Err(error) => error,
            };
            match error.reason() {
                Some(ErrorReason::SchemaNotFound | ErrorReason::UnknownTopic) => return Ok(None),
                _ if self.is_patient && error.retryable() && !is_refusal(&error) => {
                    sleep(RETRY_PAUSE).await;
                }
                _ => return Err(error),
            }
        }
    }
}

/// The value as JSON, or the cause why it is no message. None without a schema, and for a tombstone.
pub(crate) fn decode(schema: Option<&Schema>, record: &LogRecord) -> Option<Decoded> {
    let text = json::decode(schema?, record.value.as_deref()?).map_err(|it| it.to_string());
    Some(text.and_then(|it| RawValue::from_string(it).map_err(|it| it.to_string())))
}
