//! The compression of messages: none, or gzip.

use std::io::{self, BufRead as _, BufReader, Read, Write as _};

use bytes::Bytes;
use flate2::{Compression, bufread::GzDecoder, write::GzEncoder};
use http::{HeaderMap, HeaderName, header};
use kelda_proto::v1::ErrorReason;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use crate::{
    Gathered, Room,
    error::{internal, malformed, refusal, too_large},
};

/// Each member needs a new decoder, however small it is. Tools that write several put about 64 KiB into each.
const GZIP_MEMBERS_MAX: usize = 1024;

/// How a body or a message is compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    /// Not at all.
    Identity,
    /// With gzip.
    Gzip,
}

impl Encoding {
    /// Reads `Content-Encoding`.
    ///
    /// # Errors
    /// UNIMPLEMENTED for any other encoding.
    pub fn of(headers: &HeaderMap) -> Result<Self, Status> {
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
        if self == Self::Identity || bytes.is_empty() {
            return Ok((bytes, room));
        }
        let abandoned = CancellationToken::new();
        let _guard = abandoned.clone().drop_guard();
        // A few bytes may become as many as the limit allows, and many may become none.
        room.offload(bytes_max, move |mut room| {
            let rest = &bytes[..];
            Ok((
                gunzip(Wanted { rest, abandoned }, bytes_max, &mut room)?,
                room,
            ))
        })
        .await
    }
}

/// Compressed bytes that break off when their call has ended.
pub(crate) struct Wanted<'a> {
    pub(crate) rest: &'a [u8],
    pub(crate) abandoned: CancellationToken,
}

impl Read for Wanted<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.abandoned.is_cancelled() {
            return Err(io::Error::other("the call has ended"));
        }
        self.rest.read(buffer)
    }
}

pub(crate) fn gunzip(
    compressed: Wanted<'_>,
    bytes_max: usize,
    room: &mut Room,
) -> Result<Bytes, Status> {
    let invalid = |error| malformed(&format!("the request is not valid gzip: {error}"));
    let mut compressed = BufReader::new(compressed);
    let (mut bytes, mut piece) = (Gathered::default(), [0; 32 << 10]);
    for _ in 0..GZIP_MEMBERS_MAX {
        let mut member = GzDecoder::new(&mut compressed);
        while let count @ 1.. = member.read(&mut piece).map_err(invalid)? {
            if bytes.len() + count > bytes_max {
                return Err(too_large(bytes.len() + count, bytes_max));
            }
            room.take(count)?;
            bytes.extend(&piece[..count], 0);
        }
        if member.into_inner().fill_buf().map_err(invalid)?.is_empty() {
            return Ok(bytes.take());
        }
    }
    Err(malformed(&format!(
        "the request has more than {GZIP_MEMBERS_MAX} gzip members: compress it in one piece"
    )))
}

pub(crate) fn gzip(bytes: &[u8]) -> Result<Bytes, Status> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes).map_err(internal)?;
    encoder.finish().map(Bytes::from).map_err(internal)
}
