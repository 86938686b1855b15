//! Reads the input on a thread of its own, ahead of what is sent.

use std::{cell::Cell, ffi::OsStr, fs::File, io, os::unix::ffi::OsStrExt as _, path::Path, thread};

use bytes::Bytes;
use tokio::sync::mpsc;

use super::format::{Entry, Error, Reading, Records};
use crate::{failure::Failure, output::write_stderr};

/// Blocks of records that may wait to be sent; each is of one read.
const BLOCKS: usize = 4;

/// Records of the input, in blocks in the order of the lines.
pub(super) type Blocks = mpsc::Receiver<Result<Block, Error>>;

pub(super) struct Block {
    pub(super) entries: Vec<Entry>,
    /// Bytes of the input that have been read so far.
    pub(super) read_bytes: u64,
}

/// Input that is open.
pub(super) struct Input {
    source: Source,
    /// Bytes that will come, where that is known.
    pub(super) bytes: Option<u64>,
}

enum Source {
    Stream(Box<dyn io::Read + Send>),
    /// A value on the command line.
    Argument(Bytes),
}

/// A source that counts its bytes, of which records tell little once they are decoded.
struct Counted<'a> {
    source: Box<dyn io::Read + Send>,
    bytes: &'a Cell<u64>,
}

impl Input {
    /// The input that a value on the command line makes.
    pub(super) fn argument(value: &OsStr) -> Self {
        if Path::new(value).is_file() {
            write_stderr(
                "note: the value is the name of a file, and is stored as it is: to send the file's lines, use --file",
            );
        }
        Self {
            source: Source::Argument(Bytes::copy_from_slice(value.as_bytes())),
            bytes: None,
        }
    }

    /// Opens a file, or standard input if there is none.
    pub(super) fn open(path: Option<&Path>) -> Result<Self, Failure> {
        let Some(path) = path else {
            return Ok(Self {
                source: Source::Stream(Box::new(io::stdin())),
                bytes: None,
            });
        };
        let open = |path| File::open(path).and_then(|file| Ok((file.metadata()?, file)));
        let (metadata, file) = open(path).map_err(|error| {
            Failure::from(error).context(format!("cannot open {}", path.display()))
        })?;
        let bytes = metadata.is_file().then_some(metadata.len());
        Ok(Self {
            source: Source::Stream(Box::new(file)),
            bytes,
        })
    }

    /// Starts to read. The thread ends with the input, on an error, or when nobody takes its blocks; it may stay
    /// behind waiting for input, which does not keep the process.
    pub(super) fn read(self, reading: Reading) -> Blocks {
        let (sender, blocks) = mpsc::channel(BLOCKS);
        thread::spawn(move || {
            if let Err(error) = self.send(reading, &sender) {
                // If nobody listens any more, nobody misses the error.
                let _ = sender.blocking_send(Err(error));
            }
        });
        blocks
    }

    fn send(
        self,
        reading: Reading,
        sender: &mpsc::Sender<Result<Block, Error>>,
    ) -> Result<(), Error> {
        let bytes = &Cell::new(0);
        let send_only = |entry: Option<Entry>| {
            let _ = sender.blocking_send(Ok(Block {
                entries: Vec::from_iter(entry),
                read_bytes: bytes.get(),
            }));
        };
        let source = match self.source {
            Source::Stream(source) => Counted { source, bytes },
            Source::Argument(value) => return reading.argument(value).map(Some).map(send_only),
        };
        if reading.is_one_value() {
            return reading.one_value(source).map(send_only);
        }
        let mut records = Records::open(source, reading)?;
        loop {
            let mut entries = Vec::new();
            let has_more = records.read(&mut entries);
            let block = Block {
                entries,
                read_bytes: bytes.get(),
            };
            if sender.blocking_send(Ok(block)).is_err() || !has_more? {
                return Ok(());
            }
        }
    }
}

impl io::Read for Counted<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.source.read(buffer)?;
        self.bytes.update(|bytes| bytes + read as u64);
        Ok(read)
    }
}
