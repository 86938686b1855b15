//! `GET /topics/TOPIC/PARTITION/OFFSET`: the value of one record, as it was stored.

use http::{HeaderValue, Response, StatusCode, header};
use http_body_util::Full;
use kelda_connect::error_response;
use kelda_proto::v1::{GetRecordRequest, GetRecordResponse, LogRecord};
use tonic::{Code, Status, body::Body};

use crate::{
    call::{Caller, decode, is_type, response, unexpected},
    query::{Query, count, parsed},
};

const GET_RECORD: &str = "/kelda.v1.ConsumeService/GetRecord";

pub(crate) fn parse(
    [topic, partition, offset]: [&str; 3],
    query: &str,
) -> Result<GetRecordRequest, Status> {
    Query::parse(query, &[])?;
    Ok(GetRecordRequest {
        topic: topic.to_owned(),
        partition: parsed("partition", partition.as_bytes(), count)?,
        offset: parsed("offset", offset.as_bytes(), count)?,
        topic_id: None,
    })
}

pub(crate) async fn get(
    caller: Caller,
    request: GetRecordRequest,
    body: Body,
) -> Result<Response<Body>, Status> {
    let found: GetRecordResponse = match caller.unary(GET_RECORD, &request, body).await {
        Err(status) if status.code() == Code::OutOfRange => {
            let mut response = error_response(&status);
            *response.status_mut() = StatusCode::NOT_FOUND;
            return Ok(response);
        }
        outcome => decode(outcome?.single().await?)?,
    };
    let record = found
        .record
        .and_then(|it| it.record)
        .ok_or_else(unexpected)?;
    let mut response = response(content_type(&record), Body::empty());
    match record.value {
        Some(value) => *response.body_mut() = Body::new(Full::new(value)),
        None => *response.status_mut() = StatusCode::NO_CONTENT,
    }
    let policy = HeaderValue::from_static("default-src 'none'; sandbox");
    response
        .headers_mut()
        .insert(header::CONTENT_SECURITY_POLICY, policy);
    Ok(response)
}

/// Never a type that a browser would run: the value has the origin of the console, whose tab holds a token.
fn content_type(record: &LogRecord) -> &'static str {
    let stored = record
        .headers
        .iter()
        .find(|it| it.key.eq_ignore_ascii_case("content-type"));
    if str::from_utf8(record.value()).is_err() {
        "application/octet-stream"
    } else if stored.is_some_and(|it| is_type(&it.value, "application/json")) {
        "application/json"
    } else {
        "text/plain; charset=utf-8"
    }
}
