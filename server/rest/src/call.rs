//! Typed gRPC calls for an HTTP request, and the responses that are made of them.

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Response, header, request::Parts};
use http_body_util::Full;
use kelda_connect::{Backend, Encoding, Messages, malformed, read_body, refusal};
use kelda_proto::v1::ErrorReason;
use prost::Message;
use serde::Serialize;
use tonic::{Status, body::Body};

use crate::TypeOf;

/// Enough to recognise parameters that were sent as a body by mistake.
const STRAY_BODY_BYTES_MAX: usize = 4 << 10;
/// JSON allows these in a string, but Python's `splitlines` and Java's `Scanner` would cut the record there.
const UNICODE_LINE_ENDS: [(char, &str); 3] = [
    ('\u{85}', "\\u0085"),
    ('\u{2028}', "\\u2028"),
    ('\u{2029}', "\\u2029"),
];

/// With one of these, the value of a typed topic travels as it is stored.
pub(crate) const BINARY_TYPES: [&str; 5] = [
    "application/protobuf",
    "application/x-protobuf",
    "application/proto",
    "application/vnd.google.protobuf",
    "application/octet-stream",
];

/// Makes calls with the headers and the connection of one request.
#[derive(Clone)]
pub(crate) struct Caller {
    pub(crate) backend: Backend,
    pub(crate) type_of: TypeOf,
    pub(crate) head: Parts,
}

impl Caller {
    /// Opens a stream.
    pub(crate) async fn open(self, path: &str, request: &impl Message) -> Result<Messages, Status> {
        let request = std::future::ready(Ok(request.encode_to_vec().into()));
        self.backend.call(self.head, path, request).await
    }

    /// Starts a unary call for a route that takes no body. To ignore one would drop the parameters of `curl -d` in silence.
    pub(crate) async fn unary(
        self,
        path: &str,
        request: &impl Message,
        body: Body,
    ) -> Result<Messages, Status> {
        let request = request.encode_to_vec();
        let room = self.backend.room(&self.head.extensions);
        let request = async move {
            let (body, _) = read_body(body, Encoding::Identity, STRAY_BODY_BYTES_MAX, room).await?;
            match body.trim_ascii() {
                b"" | b"{}" => Ok(request.into()),
                _ => Err(malformed(
                    "this route takes no body: put the parameters into the URL",
                )),
            }
        };
        self.backend.call(self.head, path, request).await
    }
}

pub(crate) fn decode<M: Message + Default>(message: Bytes) -> Result<M, Status> {
    M::decode(message).map_err(|_| unexpected())
}

/// The broker has not kept its own contract.
pub(crate) fn unexpected() -> Status {
    refusal(
        ErrorReason::Internal,
        "the broker gave an unexpected response",
        &[],
    )
}

/// Appends one line of JSON.
pub(crate) fn write_line(out: &mut Vec<u8>, value: &impl Serialize) {
    let start = out.len();
    serde_json::to_writer(&mut *out, value).expect("a Vec takes all bytes and every key is text");
    if !out[start..].is_ascii() {
        let mut line = String::from_utf8_lossy(&out[start..]).into_owned();
        for (line_end, escaped) in UNICODE_LINE_ENDS {
            line = line.replace(line_end, escaped);
        }
        out.truncate(start);
        out.extend_from_slice(line.as_bytes());
    }
    out.push(b'\n');
}

pub(crate) fn json_response(value: &impl Serialize) -> Response<Body> {
    let mut line = Vec::with_capacity(128);
    write_line(&mut line, value);
    response("application/json", Body::new(Full::new(Bytes::from(line))))
}

pub(crate) fn response(content_type: &'static str, body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    let content_type = HeaderValue::from_static(content_type);
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, content_type);
    response
}

/// Whether a content type, whatever its parameters, is this one.
pub(crate) fn is_type(content_type: &[u8], name: &str) -> bool {
    let essence = content_type.split(|byte| *byte == b';').next();
    essence.is_some_and(|it| it.trim_ascii().eq_ignore_ascii_case(name.as_bytes()))
}

/// Whether `Accept` names this content type, and does not prefer JSON, which the routes send otherwise.
pub(crate) fn accepts(headers: &HeaderMap, name: &str) -> bool {
    let Some(wanted) = weight(headers, name).filter(|it| *it > 0.0) else {
        return false;
    };
    let defaults = ["application/json", "application/x-ndjson"].into_iter();
    defaults
        .filter_map(|it| weight(headers, it))
        .all(|it| it <= wanted)
}

/// The `q` of a content type that `Accept` names.
fn weight(headers: &HeaderMap, name: &str) -> Option<f32> {
    let lists = headers.get_all(header::ACCEPT).iter();
    let ranges = lists.flat_map(|it| it.as_bytes().split(|byte| *byte == b','));
    let weights = ranges.filter(|it| is_type(it, name)).map(|range| {
        let mut parameters = range.split(|byte| *byte == b';').map(<[u8]>::trim_ascii);
        let given = parameters.find_map(|it| match it {
            [b'q' | b'Q', b'=', number @ ..] => str::from_utf8(number).ok()?.parse::<f32>().ok(),
            _ => None,
        });
        given.unwrap_or(1.0)
    });
    weights.reduce(f32::max)
}

#[cfg(test)]
mod tests {
    use super::write_line;

    #[test]
    fn a_line_has_no_line_end_of_unicode_inside() {
        let mut out = b"data: ".to_vec();
        write_line(&mut out, &"é\u{85}\u{2028}\u{2029}\n");
        let expected = "data: \"é\\u0085\\u2028\\u2029\\n\"\n";
        assert_eq!(String::from_utf8(out).unwrap(), expected);
    }
}
