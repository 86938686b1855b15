//! Whole requests and responses: a header and a body.
//!
//! Bytes after a body are ignored, as Kafka ignores them.

use bytes::Bytes;

use crate::messages::ApiVersionsResponse;
use crate::wire::{Reader, Wire, Writer};
use crate::{Api, Error, ErrorCode, Frame, Limits, Request, Response};

/// The header of a request. It also determines the form of the response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestHeader {
    pub api: Api,
    pub version: i16,
    /// The client chooses it, and the response repeats it.
    pub correlation_id: i32,
    /// Only a label, so invalid UTF-8 in it is replaced instead of refused.
    pub client_id: Option<String>,
}

impl RequestHeader {
    /// Reads only the header of a frame, so that a server can admit the request before it decodes the body.
    ///
    /// # Errors
    /// Those of [`decode_request`].
    pub fn decode(frame: &Bytes, limits: Limits) -> Result<Self, Error> {
        Self::read(&mut Reader::new(frame, limits))
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, Error> {
        let key = reader.named("the API key", i16::read)?;
        let mut header = Self {
            api: Api::from_key(key).ok_or(Error::UnknownApi { key })?,
            version: reader.named("the API version", i16::read)?,
            correlation_id: reader.named("the correlation id", i32::read)?,
            client_id: None,
        };
        header.check_version()?;
        // It keeps its old encoding in flexible versions.
        let client_id = reader.named("the client id", Reader::string)?;
        header.client_id = client_id.map(|id| String::from_utf8_lossy(id).into_owned());
        reader.version = header.version;
        reader.flexible = header.api.is_flexible(header.version);
        reader.named("the header", Reader::skip_tags)?;
        Ok(header)
    }

    fn check_version(&self) -> Result<(), Error> {
        if self.api.versions().contains(&self.version) {
            return Ok(());
        }
        Err(Error::UnsupportedVersion {
            api: self.api,
            version: self.version,
            correlation_id: self.correlation_id,
        })
    }

    fn writer(&self, body: Api) -> Result<Writer, Error> {
        self.check_version()?;
        if self.api != body {
            return Err(Error::WrongApi {
                header: self.api,
                body,
            });
        }
        Ok(Writer::new(self.version))
    }
}

/// Decodes a request from a frame without its prefix.
///
/// # Errors
/// [`Error::UnknownApi`], [`Error::UnsupportedVersion`], [`Error::Field`].
pub fn decode_request(frame: &Bytes, limits: Limits) -> Result<(RequestHeader, Request), Error> {
    decode_counted_request(frame, limits).map(|(header, request, _)| (header, request))
}

/// As [`decode_request`], and also returns the number of elements, from which a server can estimate the request's memory.
pub fn decode_counted_request(
    frame: &Bytes,
    limits: Limits,
) -> Result<(RequestHeader, Request, usize), Error> {
    let mut reader = Reader::new(frame, limits);
    let header = RequestHeader::read(&mut reader)?;
    let request = reader.named("the body", |reader| Request::read(header.api, reader))?;
    Ok((header, request, limits.elements - reader.elements_left))
}

/// Encodes a request.
///
/// # Errors
/// If the header does not fit the body or the table, or a string or the frame is too long for the protocol.
pub fn encode_request(header: &RequestHeader, request: &Request) -> Result<Frame, Error> {
    let mut writer = header.writer(request.api())?;
    header.api.key().write(&mut writer);
    header.version.write(&mut writer);
    header.correlation_id.write(&mut writer);
    writer.field = "the client id";
    header.client_id.write(&mut writer);
    writer.flexible = header.api.is_flexible(header.version);
    writer.no_tags();
    request.write(&mut writer);
    writer.finish()
}

/// Decodes the response to the request with `header`, from a frame without its prefix.
///
/// # Errors
/// [`Error::WrongCorrelationId`], [`Error::UnsupportedVersion`], [`Error::Field`].
pub fn decode_response(
    header: &RequestHeader,
    frame: &Bytes,
    limits: Limits,
) -> Result<Response, Error> {
    header.check_version()?;
    let mut reader = Reader::new(frame, limits);
    let expected = header.correlation_id;
    let found = reader.named("the correlation id", i32::read)?;
    if found != expected {
        return Err(Error::WrongCorrelationId { expected, found });
    }
    let is_refusal = header.api == Api::ApiVersions
        && reader
            .rest
            .starts_with(&ErrorCode::UNSUPPORTED_VERSION.0.to_be_bytes());
    reader.version = if is_refusal { 0 } else { header.version };
    reader.flexible = header.api.is_flexible(reader.version);
    if header.api != Api::ApiVersions {
        reader.named("the header", Reader::skip_tags)?;
    }
    reader.named("the body", |reader| Response::read(header.api, reader))
}

/// Encodes the response to the request with `header`.
///
/// # Errors
/// Those of [`encode_request`].
pub fn encode_response(header: &RequestHeader, response: &Response) -> Result<Frame, Error> {
    let mut writer = header.writer(response.api())?;
    // A client reads ApiVersions before it knows the server's versions. So a refusal has version 0, and no header has tags.
    if matches!(response, Response::ApiVersions(it) if it.error_code == ErrorCode::UNSUPPORTED_VERSION)
    {
        writer.version = 0;
    }
    writer.flexible = header.api.is_flexible(writer.version);
    header.correlation_id.write(&mut writer);
    if header.api != Api::ApiVersions {
        writer.no_tags();
    }
    response.write(&mut writer);
    writer.finish()
}

/// The response to an ApiVersions request of too new a version. It lists `apis`, so that the client can ask again.
pub fn refuse_api_versions(correlation_id: i32, apis: &[Api]) -> Frame {
    let mut response = ApiVersionsResponse::advertising(apis);
    response.error_code = ErrorCode::UNSUPPORTED_VERSION;
    let mut writer = Writer::new(0);
    correlation_id.write(&mut writer);
    response.write(&mut writer);
    writer
        .finish()
        .expect("the table is short and has no strings")
}
