//! Standard output in big steps.

use std::io::{self, ErrorKind};

use tokio::io::{AsyncWriteExt, Stdout};

use crate::failure::Failure;

/// Written as soon as so much has gathered.
const STEP_BYTES: usize = 128 * 1024;

/// Gathers output. Writing happens on another thread, so that a reader that stands still (a pager) holds up
/// nothing but the next write: the connection stays alive meanwhile.
pub(crate) struct Writer {
    stdout: Stdout,
    buffer: Vec<u8>,
    /// Bytes of the buffer that have been written.
    written: usize,
    closed: bool,
}

impl Writer {
    /// An empty one.
    pub(crate) fn new() -> Self {
        Self {
            stdout: tokio::io::stdout(),
            buffer: Vec::with_capacity(2 * STEP_BYTES),
            written: 0,
            closed: false,
        }
    }

    /// Where to append.
    pub(crate) fn buffer(&mut self) -> &mut Vec<u8> {
        &mut self.buffer
    }

    /// Whether the reader has gone away.
    pub(crate) fn is_closed(&self) -> bool {
        self.closed
    }

    /// Writes if enough has gathered.
    pub(crate) async fn step(&mut self) -> Result<(), Failure> {
        if self.buffer.len() < STEP_BYTES {
            return Ok(());
        }
        let written = self.write().await;
        self.judge(written)
    }

    /// Writes everything and waits until it is written.
    pub(crate) async fn flush(&mut self) -> Result<(), Failure> {
        if self.closed {
            return Ok(());
        }
        let mut written = self.write().await;
        if written.is_ok() {
            written = self.stdout.flush().await;
        }
        self.judge(written)
    }

    /// Writes what has gathered. Where this is cancelled, the next call goes on.
    async fn write(&mut self) -> io::Result<()> {
        while self.written < self.buffer.len() {
            self.written += self.stdout.write(&self.buffer[self.written..]).await?;
        }
        self.buffer.clear();
        self.written = 0;
        Ok(())
    }

    /// A reader that has gone away, like `head`, has what it wanted.
    fn judge(&mut self, written: io::Result<()>) -> Result<(), Failure> {
        match written {
            Err(error) if error.kind() == ErrorKind::BrokenPipe => {
                self.closed = true;
                Ok(())
            }
            Err(error) => Err(Failure::from(error).context("cannot write to standard output")),
            Ok(()) => Ok(()),
        }
    }
}
