//! The compression of messages: none, gzip or Zstandard.

use std::io::Write as _;

use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use http::{HeaderMap, HeaderName, header};
use kelda_proto::v1::ErrorReason;
use tonic::Status;

use crate::{
    Room,
    error::{internal, refusal},
    inflate::{Format, inflate},
};

/// How a body or a message is compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    /// Not at all.
    Identity,
    /// With gzip.
    Gzip,
    /// With Zstandard, which only gRPC offers.
    Zstd,
}

impl Encoding {
    /// Reads `Content-Encoding`.
    pub(crate) fn of(headers: &HeaderMap) -> Result<Self, Status> {
        Self::in_header(headers, &header::CONTENT_ENCODING)
    }

    pub(crate) fn in_header(headers: &HeaderMap, name: &HeaderName) -> Result<Self, Status> {
        headers
            .get(name)
            .map_or(Ok(Self::Identity), |it| Self::named(it.as_bytes()))
    }

    pub(crate) fn named(name: &[u8]) -> Result<Self, Status> {
        match &*String::from_utf8_lossy(name).to_ascii_lowercase() {
            "" | "identity" => Ok(Self::Identity),
            "gzip" => Ok(Self::Gzip),
            other => {
                let message =
                    format!("the encoding {other:?} is not supported: use gzip or identity");
                Err(refusal(ErrorReason::Unimplemented, &message, &[]))
            }
        }
    }

    /// The encoding for a client that lists those that it accepts in this header.
    pub(crate) fn accepted(headers: &HeaderMap, name: &HeaderName) -> Self {
        let lists = headers
            .get_all(name)
            .iter()
            .filter_map(|it| it.to_str().ok());
        let has_gzip = lists.flat_map(|it| it.split(',')).any(|item| {
            let (name, weight) = item.split_once(';').unwrap_or((item, ""));
            let weight = weight
                .split_once('=')
                .and_then(|(_, it)| it.trim().parse::<f32>().ok());
            name.trim().eq_ignore_ascii_case("gzip") && weight.is_none_or(|it| it > 0.0)
        });
        if has_gzip { Self::Gzip } else { Self::Identity }
    }

    pub(crate) async fn decompress(
        self,
        bytes: Bytes,
        bytes_max: usize,
        room: Room,
    ) -> Result<(Bytes, Room), Status> {
        // The protocol lets an empty message stay empty in any encoding.
        let format = match self {
            Self::Gzip if !bytes.is_empty() => Format::Gzip,
            Self::Zstd if !bytes.is_empty() => Format::Zstd,
            _ => return Ok((bytes, room)),
        };
        inflate(format, bytes, bytes_max, room).await
    }

    /// Compresses at the fastest level.
    ///
    /// # Errors
    /// INTERNAL, if the library fails.
    pub fn compress(self, bytes: Bytes) -> Result<Bytes, Status> {
        let compressed = match self {
            Self::Identity => return Ok(bytes),
            Self::Gzip => {
                let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
                encoder.write_all(&bytes).and_then(|()| encoder.finish())
            }
            Self::Zstd => zstd::bulk::compress(&bytes, 1),
        };
        compressed.map(Bytes::from).map_err(internal)
    }
}
