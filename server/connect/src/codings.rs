//! The content codings of a request in plain HTTP, which has more of them than Connect.

use bytes::Bytes;
use http::{HeaderMap, header};
use tonic::{Status, body::Body};

use crate::{
    Encoding, Room,
    inflate::{Format, inflate},
    read_body,
};

/// Each is a pass over the whole body.
const CODINGS_MAX: usize = 3;
/// Longest part of an unknown name that an error repeats.
const NAME_BYTES_MAX: usize = 32;

/// The codings of a body, in the order in which its sender has applied them. The default has none.
#[derive(Clone, Debug, Default)]
pub struct Codings(Vec<Format>);

impl Codings {
    /// As `Accept-Encoding` lists them.
    pub const SUPPORTED: &str = "gzip, deflate, identity";

    /// Reads every `Content-Encoding`.
    ///
    /// # Errors
    /// A message, if a coding is unknown or there are too many.
    pub fn of(headers: &HeaderMap) -> Result<Self, String> {
        let lists = headers.get_all(header::CONTENT_ENCODING).iter();
        let mut formats = Vec::new();
        for name in lists.flat_map(|it| it.as_bytes().split(|byte| *byte == b',')) {
            formats.push(match &*name.trim_ascii().to_ascii_lowercase() {
                b"" | b"identity" => continue,
                b"gzip" | b"x-gzip" => Format::Gzip,
                b"deflate" => Format::Deflate,
                other => {
                    let name = String::from_utf8_lossy(&other[..other.len().min(NAME_BYTES_MAX)]);
                    return Err(format!(
                        "the encoding {name:?} is not supported: use gzip, deflate or identity"
                    ));
                }
            });
            if formats.len() > CODINGS_MAX {
                return Err(format!(
                    "the body has more than {CODINGS_MAX} encodings: compress it once"
                ));
            }
        }
        Ok(Self(formats))
    }

    /// As [`read_body`]. The limit holds after each coding, and each result takes room.
    ///
    /// # Errors
    /// Those of [`read_body`].
    pub async fn read(
        self,
        body: Body,
        bytes_max: usize,
        room: Room,
    ) -> Result<(Bytes, Room), Status> {
        let (mut bytes, mut room) = read_body(body, Encoding::Identity, bytes_max, room).await?;
        for format in self.0.into_iter().rev() {
            if !bytes.is_empty() {
                (bytes, room) = Box::pin(inflate(format, bytes, bytes_max, room)).await?;
            }
        }
        Ok((bytes, room))
    }
}
