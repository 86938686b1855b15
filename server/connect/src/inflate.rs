//! Decompresses a request in slices, each in a turn of its own. A megabyte of empty blocks takes seconds, and others wait for the
//! same threads. A call that ends gets no further slice.

use std::{
    io::{self, BufRead, ErrorKind, Read},
    ops::ControlFlow::{self, Break, Continue},
    time::{Duration, Instant},
};

use bytes::{Buf as _, Bytes};
use flate2::bufread::{DeflateDecoder, GzDecoder, ZlibDecoder};
use tonic::Status;
use zstd::stream::read::Decoder as ZstdDecoder;

use crate::{
    Gathered, Room,
    error::{internal, malformed, too_large},
};

/// Each member needs a new decoder, however small it is. Tools that write several put about 64 KiB into each.
const MEMBERS_MAX: usize = 1024;
/// A slice ends after so many compressed bytes, or after this time.
const SLICE_BYTES_MAX: usize = 256 << 10;
const SLICE_TIME: Duration = Duration::from_millis(5);
/// The decoder gets so many bytes between two looks at the clock.
const PIECE_BYTES: usize = 1 << 10;
/// The memory of a decoder, which takes room while it waits for its next slice.
const DECODER_BYTES: usize = 48 << 10;

/// A kind of compression.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Format {
    Gzip,
    /// With zlib's header, as HTTP defines it, or raw, as many senders write it.
    Deflate,
    Zstd,
}

enum Decoder {
    Gzip(GzDecoder<Sliced>),
    Zlib(ZlibDecoder<Sliced>),
    Raw(DeflateDecoder<Sliced>),
    Zstd(ZstdDecoder<'static, Sliced>),
}

type Step = ControlFlow<(Bytes, Room), Box<Inflating>>;

struct Inflating {
    member: Decoder,
    members: usize,
    bytes: Gathered,
    bytes_max: usize,
    room: Room,
}

/// Compressed bytes that would block at the end of a slice.
struct Sliced {
    rest: Bytes,
    /// When the slice began, and the bytes that it has read.
    slice: (Instant, usize),
}

pub(crate) async fn inflate(
    format: Format,
    rest: Bytes,
    bytes_max: usize,
    room: Room,
) -> Result<(Bytes, Room), Status> {
    let turns = room.turns();
    let begin = move || {
        let slice = (Instant::now(), 0);
        let inflating = Box::new(Inflating {
            member: Decoder::new(format, Sliced { rest, slice }).map_err(internal)?,
            members: 1,
            bytes: Gathered::default(),
            bytes_max,
            room,
        });
        inflating.step()
    };
    // Even a few bytes may take milliseconds.
    let mut step = turns.offload(usize::MAX, begin).await?;
    loop {
        let mut inflating = match step {
            Break(done) => return Ok(done),
            Continue(inflating) => inflating,
        };
        let go_on = move || {
            inflating.room.give_back(DECODER_BYTES)?;
            inflating.member.input().slice = (Instant::now(), 0);
            inflating.step()
        };
        step = turns.offload(usize::MAX, go_on).await?;
    }
}

impl Inflating {
    fn step(mut self: Box<Self>) -> Result<Step, Status> {
        let mut piece = [0; 32 << 10];
        loop {
            let read = self.member.read(&mut piece);
            let is_last = self.member.input().rest.is_empty();
            match read {
                Ok(0) if is_last => {
                    return Ok(Break((self.bytes.take(), self.room)));
                }
                Ok(0) if self.members == MEMBERS_MAX => {
                    return Err(malformed(&format!(
                        "the request has more than {MEMBERS_MAX} gzip members: compress it in one piece"
                    )));
                }
                Ok(0) => {
                    let Decoder::Gzip(ended) = self.member else {
                        return Err(malformed("the request has bytes after its deflate stream"));
                    };
                    self.member = Decoder::Gzip(GzDecoder::new(ended.into_inner()));
                    self.members += 1;
                }
                Ok(count) if self.bytes.len() + count > self.bytes_max => {
                    return Err(too_large(self.bytes.len() + count, self.bytes_max));
                }
                Ok(count) => {
                    // The window of Zstandard may hold all of the content once more.
                    let copies = 1 + usize::from(matches!(self.member, Decoder::Zstd(_)));
                    self.room.take(copies * count)?;
                    self.bytes.extend(&piece[..count], 0);
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    self.room.take(DECODER_BYTES)?;
                    return Ok(Continue(self));
                }
                Err(error) => {
                    let name = self.member.name();
                    return Err(malformed(&format!(
                        "the request is not valid {name}: {error}"
                    )));
                }
            }
        }
    }
}

impl Decoder {
    fn new(format: Format, input: Sliced) -> io::Result<Self> {
        Ok(match (format, input.rest.first_chunk().copied()) {
            (Format::Gzip, _) => Self::Gzip(GzDecoder::new(input)),
            // A raw stream that began so would have set the padding bits of a stored block.
            (Format::Deflate, Some([method, flags]))
                if method & 0x8f == 8 && u16::from_be_bytes([method, flags]).is_multiple_of(31) =>
            {
                Self::Zlib(ZlibDecoder::new(input))
            }
            (Format::Deflate, _) => Self::Raw(DeflateDecoder::new(input)),
            (Format::Zstd, _) => Self::Zstd(ZstdDecoder::with_buffer(input)?),
        })
    }

    fn name(&self) -> &'static str {
        match self {
            Self::Gzip(_) => "gzip",
            Self::Zlib(_) | Self::Raw(_) => "deflate",
            Self::Zstd(_) => "zstd",
        }
    }

    fn input(&mut self) -> &mut Sliced {
        match self {
            Self::Gzip(decoder) => decoder.get_mut(),
            Self::Zlib(decoder) => decoder.get_mut(),
            Self::Raw(decoder) => decoder.get_mut(),
            Self::Zstd(decoder) => decoder.get_mut(),
        }
    }

    fn read(&mut self, piece: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Gzip(decoder) => decoder.read(piece),
            Self::Zlib(decoder) => decoder.read(piece),
            Self::Raw(decoder) => decoder.read(piece),
            Self::Zstd(decoder) => decoder.read(piece),
        }
    }
}

impl BufRead for Sliced {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        let (began, read) = self.slice;
        let is_over =
            read >= SLICE_BYTES_MAX || read >= PIECE_BYTES && began.elapsed() >= SLICE_TIME;
        if is_over && !self.rest.is_empty() {
            return Err(ErrorKind::WouldBlock.into());
        }
        Ok(&self.rest[..self.rest.len().min(PIECE_BYTES)])
    }

    fn consume(&mut self, count: usize) {
        self.rest.advance(count);
        self.slice.1 += count;
    }
}

impl Read for Sliced {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.fill_buf()?.read(buffer)?;
        self.consume(count);
        Ok(count)
    }
}
