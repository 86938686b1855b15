//! `GET /topics/TOPIC/keys/KEY`: the bare value of a key.

use bytes::Bytes;
use http::{HeaderMap, Response, StatusCode, header};
use kelda_connect::refusal;
use kelda_proto::v1::{ErrorReason, GetKeyRequest, GetKeyResponse};
use tonic::{Status, body::Body};

use super::{
    EXPIRY_HEADER,
    conditions::{Conditions, Tag, failed},
    record,
};
use crate::{
    call::{Caller, decode, unexpected},
    value::Form,
};

const GET_KEY: &str = "/kelda.v1.TableService/GetKey";

/// A checked request for the value of a key.
#[derive(Debug)]
pub(crate) struct GetKey {
    request: GetKeyRequest,
    form: Form,
    conditions: Conditions,
}

impl GetKey {
    pub(super) fn parse(
        topic: String,
        key: Bytes,
        query: &str,
        headers: &HeaderMap,
    ) -> Result<Self, Status> {
        Ok(Self {
            request: GetKeyRequest {
                topic,
                key: Some(key),
                topic_id: None,
            },
            form: Form::parse(query, headers)?,
            conditions: Conditions::parse(headers)?,
        })
    }

    pub(crate) async fn run(self, caller: Caller, body: Body) -> Result<Response<Body>, Status> {
        let messages = caller.clone().unary(GET_KEY, &self.request, body).await?;
        let found: GetKeyResponse = decode(messages.single().await?)?;
        let entry = found.entry.ok_or_else(unexpected)?;
        let tag = Tag::new(found.topic_id, entry.revision());
        let Conditions {
            if_match,
            if_none_match,
        } = self.conditions;
        if if_match.is_some_and(|it| !it.matches(Some(tag))) {
            let message = format!("If-Match does not hold, since the key has the ETag \"{tag}\"");
            let (revision, topic_id) = (tag.revision.to_string(), found.topic_id.to_string());
            let metadata = [("revision", &*revision), ("topic_id", &*topic_id)];
            let mismatch = refusal(ErrorReason::RevisionMismatch, &message, &metadata);
            return Ok(failed(&mismatch, Some(tag)));
        }
        let mut response = if if_none_match.is_some_and(|it| it.matches(Some(tag))) {
            let mut response = Response::new(Body::empty());
            *response.status_mut() = StatusCode::NOT_MODIFIED;
            response
        } else {
            let (form, topic) = (self.form, &self.request.topic);
            form.respond(caller, topic, found.schema_version, record(&entry))
                .await?
        };
        tag.mark(&mut response);
        let headers = response.headers_mut();
        headers.insert(header::VARY, header::ACCEPT.into());
        if let Some(time_ms) = entry.expire_time_ms {
            headers.insert(EXPIRY_HEADER, time_ms.into());
        }
        Ok(response)
    }
}
