//! Reads frames. Each gets an allocation of its own, into which the socket writes all but its first bytes directly.

use std::{future::pending, time::Duration};

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use kelda_admission::Received;
use kelda_kafka::frame_size;
use tokio::{
    io::{AsyncRead, AsyncReadExt as _},
    time::{Instant, timeout, timeout_at},
};

use super::end::End;

/// Bytes that are read ahead, so that small frames share a system call.
const BUFFER_BYTES: usize = 8 << 10;
/// A frame gets memory for at most so many times the most bytes that have arrived of it, or of an earlier frame.
const GROWTH: usize = 8;
/// As long as Kafka keeps an idle connection. Its clients close theirs a little earlier.
const IDLE_MAX: Duration = Duration::from_secs(600);
/// A frame that has begun must end, or so much more of it must come, within this time.
const PROGRESS_BYTES: usize = 1 << 20;
const PROGRESS_WAIT: Duration = Duration::from_secs(60);
/// How long a request waits for room. Requests that hold a part of theirs could wait for each other for ever.
const ROOM_WAIT: Duration = Duration::from_secs(20);

pub(super) type Reader<'a> = &'a mut (dyn AsyncRead + Send + Unpin);

/// See the module.
pub(super) struct Frames<'a> {
    reader: Reader<'a>,
    buffer: BytesMut,
    /// The most bytes that have arrived of any one frame.
    largest: usize,
}

impl<'a> Frames<'a> {
    pub(super) fn new(reader: Reader<'a>) -> Self {
        Self {
            reader,
            buffer: BytesMut::new(),
            largest: BUFFER_BYTES,
        }
    }

    /// Reads a frame of at most `limit` bytes, and returns it without its prefix. It is not safe to cancel.
    pub(super) async fn next(
        &mut self,
        limit: usize,
        room: Option<&Received>,
    ) -> Result<Bytes, End> {
        let prefix = timeout(IDLE_MAX, self.prefix()).await;
        let size = frame_size(prefix.map_err(|_| End::Idle)??, limit)?;
        let _arriving = match room {
            Some(room) => room.queue(size).await,
            None => None,
        };
        let mut frame = Vec::new();
        while frame.len() < size {
            // A busy producer gets all at once. Others hold little while they wait for the rest, and little is copied.
            let allowed = self.largest.saturating_mul(GROWTH);
            let length = if size <= allowed {
                size
            } else {
                allowed.min(size.div_ceil(GROWTH))
            };
            if let Some(room) = room {
                wait_for_room(room, length).await?;
            }
            frame.reserve_exact(length - frame.len());
            self.fill(&mut frame, length).await?;
            self.largest = self.largest.max(length);
        }
        Ok(frame.into())
    }

    /// Waits until the client closes the connection, if that shows within the bytes that are read ahead. It is safe to cancel.
    pub(super) async fn closed(&mut self) {
        while self.buffer.len() < BUFFER_BYTES {
            if self.read_ahead().await.is_err() {
                return;
            }
        }
        pending::<()>().await;
    }

    async fn prefix(&mut self) -> Result<[u8; 4], End> {
        let mut prefix = [0; 4];
        while self.buffer.try_copy_to_slice(&mut prefix).is_err() {
            self.read_ahead().await?;
        }
        Ok(prefix)
    }

    async fn read_ahead(&mut self) -> Result<(), End> {
        let missing = BUFFER_BYTES - self.buffer.len();
        self.buffer.reserve(missing);
        match self
            .reader
            .read_buf(&mut (&mut self.buffer).limit(missing))
            .await
        {
            Ok(1..) => Ok(()),
            _ => Err(End::Gone),
        }
    }

    async fn fill(&mut self, frame: &mut Vec<u8>, length: usize) -> Result<(), End> {
        let buffered = self.buffer.len().min(length - frame.len());
        frame.extend_from_slice(&self.buffer[..buffered]);
        self.buffer.advance(buffered);
        while frame.len() < length {
            let (goal, deadline) = (
                length.min(frame.len() + PROGRESS_BYTES),
                Instant::now() + PROGRESS_WAIT,
            );
            while frame.len() < goal {
                let missing = length - frame.len();
                match timeout_at(
                    deadline,
                    self.reader.read_buf(&mut (&mut *frame).limit(missing)),
                )
                .await
                {
                    Ok(Ok(1..)) => {}
                    Ok(_) => return Err(End::Gone),
                    Err(_) => return Err(End::Stalled),
                }
            }
        }
        Ok(())
    }
}

pub(super) async fn wait_for_room(room: &Received, bytes: usize) -> Result<(), End> {
    if room.try_fit(bytes) || room.wait_to_fit(bytes, ROOM_WAIT).await {
        return Ok(());
    }
    Err(End::NoRoom)
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncWriteExt as _, duplex};

    use super::*;

    #[tokio::test]
    async fn frames_of_any_size_arrive_whole_in_pieces_of_any_size() {
        let sizes = [0, 1, 8187, 3, 8192, 65_537, 14, 3 << 20, 600_000, 2_u32];
        let content = |size| Vec::from_iter((0..size).map(|it: u32| (it % 251) as u8));
        for piece in [101, 8192, 1 << 22] {
            let (mut client, mut server) = duplex(piece);
            tokio::spawn(async move {
                for size in sizes {
                    client.write_u32(size).await.unwrap();
                    client.write_all(&content(size)).await.unwrap();
                }
            });
            let mut frames = Frames::new(&mut server);
            for size in sizes {
                assert!(frames.next(4 << 20, None).await.unwrap() == content(size));
            }
            assert_eq!(frames.next(1, None).await, Err(End::Gone));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn silence_and_a_trickle_end_a_connection() {
        let (mut client, mut server) = duplex(64);
        let (mut frames, began) = (Frames::new(&mut server), Instant::now());
        assert_eq!(frames.next(1000, None).await, Err(End::Idle));
        tokio::spawn(async move {
            while client.write_u32(1000).await.is_ok() {
                tokio::time::sleep(Duration::from_secs(7)).await;
            }
        });
        assert_eq!(frames.next(1000, None).await, Err(End::Stalled));
        assert_eq!(began.elapsed(), IDLE_MAX + PROGRESS_WAIT);
    }
}
