//! A file whose changes stay in memory.

use std::os::unix::fs::FileExt as _;
use std::sync::RwLock;
use std::{fs, io};

use kelda_types::lock::Shared as _;
use redb::StorageBackend;

/// Lets redb open a file that must not change. redb writes when it opens a database that was not closed in order, and when it
/// closes one: its header and its map of free pages.
#[derive(Debug)]
pub(crate) struct Overlay {
    file: fs::File,
    changes: RwLock<Changes>,
}

#[derive(Debug)]
struct Changes {
    length: u64,
    /// The least length that there ever was. The file's bytes behind it are gone.
    file_length: u64,
    /// Offsets and bytes, oldest first.
    writes: Vec<(u64, Vec<u8>)>,
}

impl Overlay {
    pub(crate) fn new(file: fs::File) -> io::Result<Self> {
        let length = file.metadata()?.len();
        let changes = RwLock::new(Changes {
            length,
            file_length: length,
            writes: Vec::new(),
        });
        Ok(Self { file, changes })
    }
}

/// How many of `length` bytes from `offset` on lie before `end`.
fn before(end: u64, offset: u64, length: usize) -> usize {
    usize::try_from(end.saturating_sub(offset)).map_or(length, |bytes| bytes.min(length))
}

impl StorageBackend for Overlay {
    fn len(&self) -> io::Result<u64> {
        Ok(self.changes.reading().length)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let changes = self.changes.reading();
        if before(changes.length, offset, out.len()) < out.len() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let (stored, added) = out.split_at_mut(before(changes.file_length, offset, out.len()));
        self.file.read_exact_at(stored, offset)?;
        added.fill(0);
        for (at, bytes) in &changes.writes {
            let bytes = &bytes[before(offset, *at, bytes.len())..];
            let skipped = before(*at, offset, out.len());
            let out = &mut out[skipped..];
            let shared = bytes.len().min(out.len());
            out[..shared].copy_from_slice(&bytes[..shared]);
        }
        Ok(())
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        let mut changes = self.changes.writing();
        changes.length = length;
        changes.file_length = changes.file_length.min(length);
        for (at, bytes) in &mut changes.writes {
            bytes.truncate(before(length, *at, bytes.len()));
        }
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let mut changes = self.changes.writing();
        changes.length = changes.length.max(offset + bytes.len() as u64);
        changes.writes.push((offset, bytes.to_vec()));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn it_reads_as_a_changed_copy_and_the_file_stays(
            changes in prop::collection::vec((0..96usize, 0..32usize, any::<bool>()), 0..8),
            from in 0..128usize,
        ) {
            let stored: Vec<u8> = (1..=64).collect();
            let mut file = tempfile::NamedTempFile::new().unwrap();
            file.write_all(&stored).unwrap();
            let overlay = Overlay::new(file.reopen().unwrap()).unwrap();
            let mut copy = stored.clone();
            for (byte, (at, length, resizes)) in (200..).zip(changes) {
                if resizes {
                    overlay.set_len(at as u64).unwrap();
                    copy.resize(at, 0);
                } else {
                    overlay.write(at as u64, &vec![byte; length]).unwrap();
                    copy.resize(copy.len().max(at + length), 0);
                    copy[at..at + length].fill(byte);
                }
            }
            prop_assert_eq!(overlay.len().unwrap(), copy.len() as u64);
            let from = from.min(copy.len());
            let mut read = vec![9; copy.len() - from];
            overlay.read(from as u64, &mut read).unwrap();
            prop_assert_eq!(&read, &copy[from..]);
            prop_assert!(overlay.read(copy.len() as u64, &mut [0]).is_err());
            prop_assert_eq!(fs::read(file.path()).unwrap(), stored);
        }
    }
}
