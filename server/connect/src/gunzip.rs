//! Decompresses a request in slices, each in a turn of its own. A megabyte of empty blocks takes seconds, and others wait for the
//! same threads. A call that ends gets no further slice.

use std::{
    io::{self, BufRead, ErrorKind, Read},
    ops::ControlFlow::{self, Break, Continue},
    time::{Duration, Instant},
};

use bytes::{Buf as _, Bytes};
use flate2::bufread::GzDecoder;
use tonic::Status;

use crate::{
    Gathered, Room,
    error::{malformed, too_large},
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

type Step = ControlFlow<(Bytes, Room), Box<Gunzip>>;

struct Gunzip {
    member: GzDecoder<Sliced>,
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

pub(crate) async fn gunzip(
    rest: Bytes,
    bytes_max: usize,
    room: Room,
) -> Result<(Bytes, Room), Status> {
    let turns = room.turns();
    let begin = move || {
        let slice = (Instant::now(), 0);
        let gunzip = Box::new(Gunzip {
            member: GzDecoder::new(Sliced { rest, slice }),
            members: 1,
            bytes: Gathered::default(),
            bytes_max,
            room,
        });
        gunzip.step()
    };
    // Even a few bytes may take milliseconds.
    let mut step = turns.offload(usize::MAX, begin).await?;
    loop {
        let mut gunzip = match step {
            Break(done) => return Ok(done),
            Continue(gunzip) => gunzip,
        };
        let go_on = move || {
            gunzip.room.give_back(DECODER_BYTES)?;
            gunzip.member.get_mut().slice = (Instant::now(), 0);
            gunzip.step()
        };
        step = turns.offload(usize::MAX, go_on).await?;
    }
}

impl Gunzip {
    fn step(mut self: Box<Self>) -> Result<Step, Status> {
        let mut piece = [0; 32 << 10];
        loop {
            match self.member.read(&mut piece) {
                Ok(0) if self.member.get_ref().rest.is_empty() => {
                    return Ok(Break((self.bytes.take(), self.room)));
                }
                Ok(0) if self.members == MEMBERS_MAX => {
                    return Err(malformed(&format!(
                        "the request has more than {MEMBERS_MAX} gzip members: compress it in one piece"
                    )));
                }
                Ok(0) => {
                    self.member = GzDecoder::new(self.member.into_inner());
                    self.members += 1;
                }
                Ok(count) if self.bytes.len() + count > self.bytes_max => {
                    return Err(too_large(self.bytes.len() + count, self.bytes_max));
                }
                Ok(count) => {
                    self.room.take(count)?;
                    self.bytes.extend(&piece[..count], 0);
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    self.room.take(DECODER_BYTES)?;
                    return Ok(Continue(self));
                }
                Err(error) => {
                    return Err(malformed(&format!(
                        "the request is not valid gzip: {error}"
                    )));
                }
            }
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
