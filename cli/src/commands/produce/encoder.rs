//! Makes the values of a typed topic from ProtoJSON.
//!
//! It also checks them as the broker will, so that the command stops at the very line of a bad one.

use std::{
    mem,
    time::{Duration, Instant},
};

use bytes::Bytes;
use kelda_client::Client;
use kelda_proto::v1::{SchemaSummary, ValidationMode};
use kelda_schema::{
    Schema,
    json::{self, JsonError},
};
use kelda_server::telemetry::clock::now_ms;
use kelda_validate::{Options, Validator};
use tokio::runtime::Handle;

use crate::{
    commands::schema::{NEWEST, fetch, from_wire},
    failure::Failure,
    output::write_stderr,
};

/// Where bad values do not end the command, it asks for a newer schema at most once in this time.
const REFRESH_PAUSE: Duration = Duration::from_secs(1);

pub(super) struct Encoder {
    client: Client,
    runtime: Handle,
    topic: String,
    pub(super) topic_id: u64,
    schema: Schema,
    current: SchemaSummary,
    /// None if the topic only counts, or has a rule that only a newer broker knows.
    validator: Option<Validator>,
    /// When it last asked in vain, and stored a bad value.
    tolerated_at: Option<Instant>,
    /// Whether it asked for the schema after the input was read. Only then may it leave a field out: a newer version may have it.
    pub(super) is_fresh: bool,
    has_noted_unknown: bool,
}

/// A value of the input.
pub(super) enum Value {
    Json(Bytes),
    Binary(Bytes),
}

#[derive(Debug, thiserror::Error)]
#[error("line {line} is no valid {message_name}: {cause}")]
pub(super) struct Invalid {
    line: u64,
    message_name: String,
    cause: String,
}

impl Encoder {
    /// For the topic's newest schema.
    pub(super) async fn new(client: Client, topic: String) -> Result<Self, Failure> {
        let fetched = fetch(&client, &topic, NEWEST).await?;
        let schema = from_wire(&fetched)?;
        let current = fetched.current.unwrap_or_default();
        let validator = match current.validation() {
            ValidationMode::Enforce => Validator::new(&schema).ok(),
            _ => None,
        };
        Ok(Self {
            client,
            runtime: Handle::current(),
            topic,
            topic_id: fetched.topic_id,
            schema,
            current,
            validator,
            tolerated_at: None,
            is_fresh: true,
            has_noted_unknown: false,
        })
    }

    /// Whether the JSON of a message may be something else than an object.
    pub(super) fn is_well_known(&self) -> bool {
        self.schema.message_name().starts_with("google.protobuf.")
    }

    /// The bytes to store. It blocks, so call it on the thread of the input.
    pub(super) fn encode(&mut self, line: u64, value: Value) -> Result<Bytes, Invalid> {
        let mut encoded = self.try_encode(line, &value);
        let is_due = || {
            self.tolerated_at
                .is_none_or(|at| at.elapsed() >= REFRESH_PAUSE)
        };
        let may_be_unknown = self.current.allow_unknown_fields && !self.is_fresh;
        let refreshes = encoded.is_err() && (!self.counts() || may_be_unknown || is_due());
        if refreshes {
            self.refresh();
            encoded = self.try_encode(line, &value);
        }
        encoded.or_else(|cause| {
            let message_name = self.current.message_name.clone();
            let invalid = Invalid { line, message_name, cause };
            if !self.counts() {
                return Err(invalid);
            }
            if refreshes && self.tolerated_at.replace(Instant::now()).is_none() {
                write_stderr(&format!("note: the topic only counts invalid records, so such lines are stored as they are: {invalid}"));
            }
            let (Value::Json(bytes) | Value::Binary(bytes)) = value;
            Ok(bytes)
        })
    }

    fn counts(&self) -> bool {
        self.current.validation() == ValidationMode::Count
    }

    fn try_encode(&mut self, line: u64, value: &Value) -> Result<Bytes, String> {
        let bytes = match value {
            Value::Binary(bytes) => bytes.clone(),
            Value::Json(text) if !text.starts_with(b"{") && !self.is_well_known() => {
                return Err("expected a JSON object; for a binary message, use --raw".to_owned());
            }
            Value::Json(text) => self
                .convert(line, text)
                .map_err(|it| placed(&it.to_string(), line))?
                .into(),
        };
        if let Some(validator) = &self.validator {
            let options = Options {
                now_ms: now_ms(),
                allow_unknown_fields: self.current.allow_unknown_fields,
            };
            validator
                .check(&bytes, &options)
                .map_err(|it| it.to_string())?;
        }
        Ok(bytes)
    }

    fn convert(&mut self, line: u64, text: &[u8]) -> Result<Vec<u8>, JsonError> {
        let unknown = match json::encode(&self.schema, text) {
            Err(error) if self.current.allow_unknown_fields && self.is_fresh => error,
            outcome => return outcome,
        };
        let mut steps_left = usize::MAX;
        let known = json::encode_counted(&self.schema, text, true, &mut steps_left)?;
        if !mem::replace(&mut self.has_noted_unknown, true) {
            write_stderr(&format!(
                "note: the topic allows fields and enum names that its schema does not have, but cannot store them; the first is in line {line}: {unknown}"
            ));
        }
        Ok(known)
    }

    /// A pipe may outlive a version. If the broker cannot be asked, the known one stands.
    fn refresh(&mut self) {
        let asking = self
            .runtime
            .spawn(Self::new(self.client.clone(), self.topic.clone()));
        if let Ok(Ok(newest)) = futures::executor::block_on(asking) {
            *self = Self {
                tolerated_at: self.tolerated_at,
                has_noted_unknown: self.has_noted_unknown,
                ..newest
            };
        }
        self.is_fresh = true;
    }
}

/// The parser counts lines from the start of the message, and the user from that of the input.
fn placed(cause: &str, first_line: u64) -> String {
    let moved = || {
        let (mistake, place) = cause.rsplit_once(" at line ")?;
        let (line, column) = place.split_once(" column ")?;
        let column: u32 = column.parse().ok()?;
        Some(match line.parse::<u32>().ok()? {
            0 | 1 => format!("{mistake} at byte {column} of the message"),
            line => format!(
                "{mistake} at line {} column {column}",
                first_line + u64::from(line - 1)
            ),
        })
    };
    moved().unwrap_or_else(|| cause.to_owned())
}
