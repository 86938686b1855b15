//! `PUT` and `DELETE` of `/topics/TOPIC/keys/KEY`.
//!
//! The broker checks one simple condition, whereas HTTP has lists and negations. So each attempt sends a condition that implies
//! those of the request. A mismatch names the state of the key, and if the request allows that state, the next attempt expects it.
//! The caller needs no grant to read, and `*` or a single `If-Match` takes one attempt.

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use kelda_connect::Precheck;
use kelda_proto::v1::{
    DeleteKeyRequest, DeleteKeyResponse, ErrorReason, PutKeyRequest, PutKeyResponse,
    delete_key_request, put_key_request::Condition,
};
use prost::Message as _;
use serde::Serialize;
use tonic::{Status, body::Body};

use super::conditions::{Conditions, Tag, Tags, failed};
use crate::{
    call::{BINARY_TYPES, Caller, decode, is_type, json_response, unexpected},
    headers::{KEY_HEADER, record_headers},
    lines::from_utf16,
    query::{Query, invalid, milliseconds},
    source::{Kept, Source},
    status,
};

const PUT_KEY: &str = "/kelda.v1.TableService/PutKey";
const DELETE_KEY: &str = "/kelda.v1.TableService/DeleteKey";
/// If the key changes between all of them, the client gets 409.
const ATTEMPTS_MAX: usize = 8;
/// No key has this revision, so an attempt with it only learns the state of the key.
const NO_REVISION: i64 = i64::MAX;

/// A checked write that lacks only its value.
#[derive(Debug)]
pub(crate) struct WriteKey {
    /// A deletion takes its fields from here too.
    request: PutKeyRequest,
    deletes: bool,
    conditions: Conditions,
}

#[derive(Serialize)]
struct Written<'a> {
    topic: &'a str,
    partition: i32,
    revision: i64,
    duplicate: bool,
}

impl WriteKey {
    pub(super) fn put(
        topic: String,
        key: Bytes,
        query: &str,
        headers: &HeaderMap,
    ) -> Result<Self, Status> {
        let query = Query::parse(query, &["ttl", "header"])?;
        if headers.contains_key(header::CONTENT_RANGE) {
            return Err(invalid("Content-Range", "send the whole value"));
        }
        let is_binary = BINARY_TYPES
            .iter()
            .any(|it| is_type(sent_type(headers), it));
        let request = PutKeyRequest {
            topic,
            key: Some(key),
            headers: record_headers(&query, headers)?,
            ttl_ms: query.get("ttl", milliseconds)?,
            json_value: !is_binary,
            ..PutKeyRequest::default()
        };
        Self::new(request, false, headers)
    }

    pub(super) fn delete(
        topic: String,
        key: Bytes,
        query: &str,
        headers: &HeaderMap,
    ) -> Result<Self, Status> {
        Query::parse(query, &[])?;
        let request = PutKeyRequest {
            topic,
            key: Some(key),
            ..PutKeyRequest::default()
        };
        Self::new(request, true, headers)
    }

    fn new(mut request: PutKeyRequest, deletes: bool, headers: &HeaderMap) -> Result<Self, Status> {
        if headers.contains_key(KEY_HEADER) {
            return Err(invalid(
                "Kelda-Key",
                "this route takes the key from its path",
            ));
        }
        let conditions = Conditions::parse(headers)?;
        request.condition = match (&conditions.if_match, &conditions.if_none_match) {
            (None, None) => None,
            (None, Some(_)) => Some(Condition::IfAbsent(true)),
            (Some(Tags::Any), None) => Some(Condition::IfPresent(true)),
            (Some(Tags::Listed(tags)), None) if !tags.is_empty() => {
                request.topic_id = tags[0].topic_id;
                Some(Condition::IfRevision(tags[0].revision))
            }
            _ => Some(Condition::IfRevision(NO_REVISION)),
        };
        Ok(Self {
            request,
            deletes,
            conditions,
        })
    }

    pub(crate) async fn run(
        mut self,
        caller: Caller,
        body: Body,
    ) -> Result<Response<Body>, Status> {
        let (mut body, mut kept) = (Some(body), Kept::default());
        let mut attempts = 0;
        loop {
            let outcome = if self.deletes {
                self.send_delete(caller.clone(), body.take().unwrap_or_default())
                    .await
            } else {
                let source = self.source(&caller, body.take(), &mut kept)?;
                self.send_put(caller.clone(), source).await
            };
            let Err(refusal) = outcome else {
                return outcome;
            };
            if let Some(response) = self.learn(&refusal) {
                return Ok(response);
            }
            attempts += 1;
            if attempts == ATTEMPTS_MAX {
                return Err(refusal);
            }
        }
    }

    /// Sets the condition of the next attempt, or returns the response if the refusal is final.
    fn learn(&mut self, refusal: &Status) -> Option<Response<Body>> {
        let condition = match status::reason(refusal) {
            ErrorReason::TopicReplaced if self.request.topic_id.is_some() => {
                Condition::IfRevision(NO_REVISION)
            }
            ErrorReason::RevisionMismatch => {
                let Some(topic_id) = status::number(refusal, "topic_id") else {
                    return Some(failed(refusal, None));
                };
                let present = status::number(refusal, "revision").map(|it| Tag::new(topic_id, it));
                match present {
                    _ if !self.conditions.hold_for(present) => {
                        return Some(failed(refusal, present));
                    }
                    Some(tag) => Condition::IfRevision(tag.revision),
                    None if self.deletes => {
                        let mut response = Response::new(Body::empty());
                        *response.status_mut() = StatusCode::NO_CONTENT;
                        return Some(response);
                    }
                    None => Condition::IfAbsent(true),
                }
            }
            _ => return Some(status::response(refusal)),
        };
        self.request.condition = Some(condition);
        self.request.topic_id = status::number(refusal, "topic_id");
        None
    }

    /// The first attempt reads the body, and keeps it if another one may follow.
    fn source(
        &self,
        caller: &Caller,
        body: Option<Body>,
        kept: &mut Kept,
    ) -> Result<Source, Status> {
        let Some(body) = body else {
            let (value, _) = kept.get().ok_or_else(unexpected)?;
            return Ok(Source::decoded(caller, value.clone()));
        };
        let mut source = Source::new(caller, body)?;
        if self.request.condition.is_some() {
            *kept = source.keep(caller);
        }
        Ok(source)
    }

    async fn send_put(&self, mut caller: Caller, source: Source) -> Result<Response<Body>, Status> {
        let mut request = self.request.clone();
        let is_converted = request.json_value && (caller.type_of)(&request.topic).is_some();
        if is_converted {
            // The content type of the body is not that of the stored value.
            let sent = sent_type(&caller.head.headers);
            request
                .headers
                .pop_if(|it| it.key == "content-type" && it.value == sent);
        }
        let precheck = Precheck::offer(&mut caller.head.extensions);
        // The stack polls this after it has admitted the call, so a stranger's body is never buffered.
        let request = async move {
            precheck.run(&request.topic).await?;
            let (value, mut room) = source.read().await?;
            request.value = value;
            if is_converted && let Some(text) = from_utf16(&request.value) {
                room.take(text.len())?;
                request.value = text.into();
            }
            Ok(request.encode_to_vec().into())
        };
        let messages = caller.backend.call(caller.head, PUT_KEY, request).await?;
        let put: PutKeyResponse = decode(messages.single().await?)?;
        let mut response = self.written(put.partition, put.revision(), put.duplicate);
        Tag::new(put.topic_id, put.revision()).mark(&mut response);
        if matches!(self.conditions.if_none_match, Some(Tags::Any)) {
            *response.status_mut() = StatusCode::CREATED;
        }
        Ok(response)
    }

    async fn send_delete(&self, caller: Caller, body: Body) -> Result<Response<Body>, Status> {
        use delete_key_request::Condition::{IfPresent, IfRevision};
        let request = DeleteKeyRequest {
            topic: self.request.topic.clone(),
            topic_id: self.request.topic_id,
            key: self.request.key.clone(),
            condition: self.request.condition.map(|it| match it {
                Condition::IfRevision(revision) => IfRevision(revision),
                Condition::IfPresent(is_set) => IfPresent(is_set),
                Condition::IfAbsent(_) => IfRevision(NO_REVISION),
            }),
            ..DeleteKeyRequest::default()
        };
        let messages = caller.unary(DELETE_KEY, &request, body).await?;
        let deleted: DeleteKeyResponse = decode(messages.single().await?)?;
        Ok(self.written(deleted.partition, deleted.revision(), deleted.duplicate))
    }

    fn written(&self, partition: i32, revision: i64, duplicate: bool) -> Response<Body> {
        json_response(&Written {
            topic: &self.request.topic,
            partition,
            revision,
            duplicate,
        })
    }
}

fn sent_type(headers: &HeaderMap) -> &[u8] {
    let content_type = headers.get(header::CONTENT_TYPE);
    content_type.map(HeaderValue::as_bytes).unwrap_or_default()
}
