//! `GET /topics/TOPIC/PARTITION/OFFSET`: the value of one record, as it was stored or as ProtoJSON.

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use http_body_util::Full;
use kelda_connect::error_response;
use kelda_proto::v1::{ConsumedRecord, GetRecordRequest, GetRecordResponse, LogRecord};
use percent_encoding::{CONTROLS, utf8_percent_encode};
use tonic::{Code, Status, body::Body};

use crate::{
    call::{BINARY_TYPES, Caller, accepts, decode, is_type, response, unexpected},
    decoder::{Decoder, may_be_typed},
    query::{Query, count, parsed},
    record::Decoded,
};

/// Says why the value of a typed topic comes as it was stored.
pub(crate) const ERROR_HEADER: &str = "kelda-value-error";

const GET_RECORD: &str = "/kelda.v1.ConsumeService/GetRecord";
const BINARY: &str = "application/octet-stream";

/// A checked request for a value.
#[derive(Debug)]
pub(crate) struct GetValue {
    request: GetRecordRequest,
    form: Form,
}

/// The form in which a client asks for the value of a typed topic.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Form {
    is_raw: bool,
    emits_defaults: bool,
}

impl GetValue {
    pub(crate) fn parse(
        [topic, partition, offset]: [&str; 3],
        query: &str,
        headers: &HeaderMap,
    ) -> Result<Self, Status> {
        let form = Form::parse(query, headers)?;
        Ok(Self {
            request: GetRecordRequest {
                topic: topic.to_owned(),
                partition: parsed("partition", partition.as_bytes(), count)?,
                offset: parsed("offset", offset.as_bytes(), count)?,
                topic_id: None,
            },
            form,
        })
    }

    pub(crate) async fn run(self, caller: Caller, body: Body) -> Result<Response<Body>, Status> {
        let found: GetRecordResponse =
            match caller.clone().unary(GET_RECORD, &self.request, body).await {
                Err(status) if status.code() == Code::OutOfRange => {
                    let mut response = error_response(&status);
                    *response.status_mut() = StatusCode::NOT_FOUND;
                    return Ok(response);
                }
                outcome => decode(outcome?.single().await?)?,
            };
        let (topic, consumed) = (&self.request.topic, found.record.ok_or_else(unexpected)?);
        self.form
            .respond(caller, topic, found.schema_version, consumed)
            .await
    }
}

impl Form {
    pub(crate) fn parse(query: &str, headers: &HeaderMap) -> Result<Self, Status> {
        let query = Query::parse(query, &["raw", "emit_defaults"])?;
        Ok(Self {
            is_raw: query.flag("raw")? || BINARY_TYPES.iter().any(|it| accepts(headers, it)),
            emits_defaults: query.flag("emit_defaults")?,
        })
    }

    /// Responds with the bare value of a record.
    pub(crate) async fn respond(
        self,
        caller: Caller,
        topic: &str,
        schema_version: i32,
        consumed: ConsumedRecord,
    ) -> Result<Response<Body>, Status> {
        let mut decoder = Decoder::new(caller, self.emits_defaults);
        let (consumed, decoded) = if !self.is_raw && may_be_typed(topic, schema_version) {
            Box::pin(decoder.first_of(topic, &[consumed], |it| Ok(it.clone())))
                .await?
                .remove(0)
        } else {
            (consumed, None)
        };
        let record = consumed.record.ok_or_else(unexpected)?;
        Ok(respond(record, decoded.as_ref(), schema_version != 0))
    }
}

fn respond(record: LogRecord, decoded: Option<&Decoded>, is_typed: bool) -> Response<Body> {
    let (content_type, value) = match decoded {
        Some(Ok(json)) => ("application/json", Some(Bytes::from(format!("{json}\n")))),
        None if !is_typed => (content_type(&record), record.value),
        _ => (BINARY, record.value),
    };
    let mut response = response(content_type, Body::empty());
    match value {
        Some(value) => *response.body_mut() = Body::new(Full::new(value)),
        None => *response.status_mut() = StatusCode::NO_CONTENT,
    }
    let headers = response.headers_mut();
    let policy = HeaderValue::from_static("default-src 'none'; sandbox");
    headers.insert(header::CONTENT_SECURITY_POLICY, policy);
    if let Some(Err(cause)) = decoded {
        let cause = utf8_percent_encode(cause, CONTROLS).to_string();
        headers.insert(
            ERROR_HEADER,
            cause.try_into().expect("it is printable ASCII"),
        );
    }
    response
}

/// Never a type that a browser would run: the value has the origin of the console, whose tab holds a token.
fn content_type(record: &LogRecord) -> &'static str {
    let stored = record
        .headers
        .iter()
        .find(|it| it.key.eq_ignore_ascii_case("content-type"));
    if str::from_utf8(record.value()).is_err() {
        BINARY
    } else if stored.is_some_and(|it| is_type(&it.value, "application/json")) {
        "application/json"
    } else {
        "text/plain; charset=utf-8"
    }
}
