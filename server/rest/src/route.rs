//! Finds the operation of a request by its method and path.

use http::{HeaderValue, Method, Response, StatusCode, header, request::Parts};
use kelda_connect::{error_response, refusal};
use kelda_proto::v1::{ErrorReason, SettleRequest};
use percent_encoding::percent_decode_str;
use tonic::{Status, body::Body};

use crate::{
    handshake::{Handshake, SENDER_HEADER},
    keys::{self, Entries, GetKey, WriteKey},
    produce::{self, Produce},
    queue::{self, Receive},
    read::Read,
    value::GetValue,
};

/// One more than any route has, apart from the slashes of a key.
const SEGMENTS_MAX: usize = 5;
const ROUTES: &str = "no such route: use /topics/TOPIC, /topics/TOPIC/PARTITION/OFFSET, /topics/TOPIC/ with keys, keys/KEY, \
                      revisions/KEY or watch, or /groups/GROUP/ with receive, ack, \
                      nack, extend, release or reject; to list or create topics, POST JSON to \
                      /kelda.v1.TopicService/ListTopics or CreateTopic; /openapi.json lists all calls";

pub(crate) const TOPIC_METHODS: &str = "GET, HEAD, POST, OPTIONS";
pub(crate) const READ_METHODS: &str = "GET, HEAD, OPTIONS";
const GROUP_METHODS: &str = "POST, OPTIONS";

/// A checked request.
#[derive(Debug)]
pub(crate) enum Operation {
    Produce(Box<Produce>),
    Read(Read),
    Value(GetValue),
    GetKey(GetKey),
    WriteKey(WriteKey),
    Entries(Entries),
    Receive(Receive),
    Settle(SettleRequest),
    Handshake(Handshake),
    Options { allowed: &'static str },
}

/// Why a request is no operation.
#[derive(Debug)]
pub(crate) enum Refused {
    Path,
    Method { allowed: &'static str },
    Invalid(Status),
}

impl Operation {
    pub(crate) fn parse(head: &mut Parts, now_ms: i64) -> Result<Self, Refused> {
        let segments = head.uri.path().trim_end_matches('/').split('/').skip(1);
        let segments = segments.map(|it| percent_decode_str(it).decode_utf8_lossy());
        let segments = Vec::from_iter(segments.take(SEGMENTS_MAX));
        let segments = Vec::from_iter(segments.iter().map(|it| &**it));
        let query = head.uri.query().unwrap_or_default();
        let is_get = matches!(head.method, Method::GET | Method::HEAD);
        let is_post = head.method == Method::POST;
        let is_options = head.method == Method::OPTIONS;
        let options = |allowed| Self::Options { allowed };
        let require = |fits: bool, allowed| fits.then_some(()).ok_or(Refused::Method { allowed });
        Ok(match segments[..] {
            ["topics", topic] if is_post => {
                let query = produce::query(query, &mut head.headers)?;
                let produce = Produce::parse(topic, &query, &mut head.headers, now_ms)?;
                Self::Produce(Box::new(produce))
            }
            ["topics", topic] if is_options => match head.headers.get(SENDER_HEADER).cloned() {
                Some(sender) => {
                    produce::query(query, &mut head.headers)?;
                    let topic = topic.to_owned();
                    Self::Handshake(Handshake { topic, sender })
                }
                None => options(TOPIC_METHODS),
            },
            ["topics", topic, kind @ ("keys" | "revisions" | "watch"), ..] => {
                keys::parse(topic, kind, head)?
            }
            ["topics", _, _, _] if is_options => options(READ_METHODS),
            ["topics", topic] => {
                require(is_get, TOPIC_METHODS)?;
                Self::Read(Read::parse(topic, query, &head.headers, now_ms)?)
            }
            ["topics", topic, partition, offset] => {
                require(is_get, READ_METHODS)?;
                Self::Value(GetValue::parse(
                    [topic, partition, offset],
                    query,
                    &head.headers,
                )?)
            }
            ["groups", _, verb]
                if is_options && (verb == "receive" || queue::Verb::named(verb).is_some()) =>
            {
                options(GROUP_METHODS)
            }
            ["groups", group, "receive"] => {
                require(is_post, GROUP_METHODS)?;
                Self::Receive(Receive::parse(group, query, now_ms)?)
            }
            ["groups", group, verb] => {
                let verb = queue::Verb::named(verb).ok_or(Refused::Path)?;
                require(is_post, GROUP_METHODS)?;
                Self::Settle(verb.parse(group, query)?)
            }
            _ => return Err(Refused::Path),
        })
    }
}

impl Refused {
    pub(crate) fn into_response(self) -> Response<Body> {
        let refuse = |code, message: &str| {
            let mut response =
                error_response(&refusal(ErrorReason::MalformedRequest, message, &[]));
            *response.status_mut() = code;
            response
        };
        match self {
            Self::Path => refuse(StatusCode::NOT_FOUND, ROUTES),
            Self::Method { allowed } => {
                let message = format!("this route takes only {allowed}");
                let mut response = refuse(StatusCode::METHOD_NOT_ALLOWED, &message);
                response
                    .headers_mut()
                    .insert(header::ALLOW, HeaderValue::from_static(allowed));
                response
            }
            Self::Invalid(status) => crate::status::response(&status),
        }
    }
}

impl From<Status> for Refused {
    fn from(status: Status) -> Self {
        Self::Invalid(status)
    }
}
