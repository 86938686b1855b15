//! Gets the ProtoJSON of typed values from `DecodeValues`. Other values cost no call.

use std::{collections::BTreeSet, time::Duration};

use bytes::Bytes;
use kelda_connect::Room;
use kelda_proto::{
    rpc,
    v1::{
        ConsumedRecord, DecodeValuesRequest, DecodeValuesResponse, DecodedValue, ErrorReason,
        decoded_value::Outcome,
    },
};
use prost::Message as _;
use serde_json::value::RawValue;
use tonic::{Code, Status};

use crate::{
    call::{Caller, decode, unexpected},
    record::Decoded,
};

const DECODE_VALUES: &str = "/kelda.v1.SchemaService/DecodeValues";
const DEAD_LETTER_SUFFIX: &str = ".dlq";
const SOURCE_HEADER: &str = "kelda-dlq-topic";
/// Most records of one call.
const RUN_RECORDS_MAX: usize = 1000;
/// The records are read or leased already, so a busy node should delay them rather than fail them.
const RETRY_DELAYS_MS: [u64; 7] = [20, 80, 200, 500, 1000, 1000, 2000];

/// A record, and the outcome for its value if that has a type.
pub(crate) type Shown = (ConsumedRecord, Option<Decoded>);

/// Decodes the values of one response, with the rights of its caller.
pub(crate) struct Decoder {
    caller: Caller,
    emits_defaults: bool,
    /// Topics whose schema the caller may not see. Each further refusal would go into the audit log.
    hidden: BTreeSet<String>,
    /// Counts the JSON, which can be far larger than the records that the broker has counted.
    room: Option<Room>,
}

/// Whether records that came with this `schema_version` need a [`Decoder`].
pub(crate) fn may_be_typed(topic: &str, schema_version: i32) -> bool {
    schema_version != 0 || topic.ends_with(DEAD_LETTER_SUFFIX)
}

impl Decoder {
    pub(crate) fn new(caller: Caller, emits_defaults: bool) -> Self {
        Self {
            caller,
            emits_defaults,
            hidden: BTreeSet::new(),
            room: None,
        }
    }

    /// Returns as many of the first records as one call decodes, and at least one. [`may_be_typed`] must hold for them.
    pub(crate) async fn first_of<T: Sync>(
        &mut self,
        topic: &str,
        records: &[T],
        read: fn(&T) -> Result<ConsumedRecord, Status>,
    ) -> Result<Vec<Shown>, Status> {
        let mut request = DecodeValuesRequest {
            emit_defaults: self.emits_defaults,
            ..DecodeValuesRequest::default()
        };
        let mut run = Vec::new();
        for record in records.iter().take(RUN_RECORDS_MAX) {
            let record = read(record)?;
            let typed = self.typed_value(topic, &record);
            let is_typed = typed.is_some();
            if let Some((source, value)) = typed {
                if request.values.is_empty() {
                    source.clone_into(&mut request.topic);
                } else if request.topic != source {
                    break;
                }
                request.values.push(value.clone());
            }
            run.push((record, is_typed));
        }
        let mut outcomes = self.outcomes(request).await?.map(Vec::into_iter);
        let shown = run
            .into_iter()
            .map_while(|(record, is_typed)| match &mut outcomes {
                Some(outcomes) if is_typed => Some((record, Some(outcomes.next()?))),
                _ => Some((record, None)),
            });
        Some(Vec::from_iter(shown))
            .filter(|it| !it.is_empty())
            .ok_or_else(unexpected)
    }

    /// Says that the JSON so far has been sent.
    pub(crate) fn release(&mut self) {
        self.room = None;
    }

    /// The value with the topic that has its schema: for a dead letter, the topic that it came from.
    fn typed_value<'a>(
        &self,
        topic: &'a str,
        consumed: &'a ConsumedRecord,
    ) -> Option<(&'a str, &'a Bytes)> {
        let record = consumed.record.as_ref()?;
        let value = record.value.as_ref()?;
        if !topic.ends_with(DEAD_LETTER_SUFFIX) {
            return Some((topic, value));
        }
        let header = record.headers.iter().rfind(|it| it.key == SOURCE_HEADER)?;
        let source = str::from_utf8(&header.value).ok()?;
        ((self.caller.type_of)(source).is_some() && !self.hidden.contains(source))
            .then_some((source, value))
    }

    /// `None` if there is no schema for this caller.
    async fn outcomes(
        &mut self,
        request: DecodeValuesRequest,
    ) -> Result<Option<Vec<Decoded>>, Status> {
        if request.values.is_empty() {
            return Ok(None);
        }
        let mut delays = RETRY_DELAYS_MS.into_iter().map(Duration::from_millis);
        loop {
            let status = match self.call(&request).await {
                Ok(outcomes) => return Ok(Some(outcomes)),
                Err(status) => status,
            };
            match (status.code(), delays.next()) {
                (Code::ResourceExhausted | Code::Unavailable, Some(delay)) => {
                    tokio::time::sleep(delay).await;
                }
                (Code::NotFound, _) => return Ok(None),
                _ if lacks_grant(&status) => {
                    self.hidden.insert(request.topic);
                    return Ok(None);
                }
                _ => return Err(status),
            }
        }
    }

    async fn call(&mut self, request: &DecodeValuesRequest) -> Result<Vec<Decoded>, Status> {
        let messages = self.caller.clone().open(DECODE_VALUES, request).await?;
        let message = messages.single().await?;
        let Caller { backend, head, .. } = &self.caller;
        let room = self
            .room
            .get_or_insert_with(|| backend.room(&head.extensions));
        room.take(message.len())?;
        let turns = room.turns();
        turns
            .offload(message.len(), move || {
                let response: DecodeValuesResponse = decode(message)?;
                response.values.into_iter().map(outcome).collect()
            })
            .await
    }
}

/// A caller without credentials is asked for some instead. Its read must not fail either, or a forged dead letter would tell it
/// which topics have a schema.
fn lacks_grant(status: &Status) -> bool {
    let details = rpc::Status::decode(status.details()).unwrap_or_default();
    matches!(
        ErrorReason::of(&details),
        ErrorReason::PermissionDenied | ErrorReason::CredentialsMissing
    )
}

fn outcome(value: DecodedValue) -> Result<Decoded, Status> {
    match value.outcome.ok_or_else(unexpected)? {
        Outcome::Json(json) => RawValue::from_string(json)
            .map(Ok)
            .map_err(|_| unexpected()),
        Outcome::Error(cause) => Ok(Err(cause)),
    }
}
