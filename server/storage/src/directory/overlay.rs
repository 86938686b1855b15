//! A file whose changes stay in memory, until they are written through.

use std::io;
use std::sync::{Arc, Mutex, RwLock};

use kelda_types::lock::{Locked as _, Shared as _};

use super::{File, RandomAccess};
use crate::reserve::Reserve;

/// Lets redb open a file that must not change, or not yet: redb writes when it opens a database, and when it closes one.
/// Clones share the changes.
#[derive(Clone, Debug)]
pub(crate) struct Overlay(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    file: File,
    /// `None` once they are written through.
    changes: RwLock<Option<Changes>>,
    read_error: Mutex<Option<io::Error>>,
}

#[derive(Debug)]
struct Changes {
    length: u64,
    file_length: u64,
    /// Oldest first.
    calls: Vec<Call>,
}

#[derive(Debug)]
enum Call {
    Write(u64, Vec<u8>),
    SetLength(u64),
    Sync,
}

impl Overlay {
    pub(crate) fn new(file: File) -> io::Result<Self> {
        let length = file.len()?;
        let changes = Changes {
            length,
            file_length: length,
            calls: Vec::new(),
        };
        Ok(Self(Arc::new(Shared {
            file,
            changes: Some(changes).into(),
            read_error: Mutex::default(),
        })))
    }

    /// Makes the calls so far on the file, and passes later ones on. They keep their order and their syncs, so a crash
    /// leaves what it would have left without the overlay.
    pub(crate) fn write_through(&self, reserve: &Reserve) -> io::Result<()> {
        let (file, mut changes) = (&self.0.file, self.0.changes.writing());
        let mut calls = changes.take().into_iter().flat_map(|it| it.calls);
        calls.try_for_each(|call| match call {
            Call::Write(offset, bytes) => {
                reserve.write(bytes.len() as u64, || file.write(offset, &bytes))
            }
            Call::SetLength(length) => file.set_len(length),
            Call::Sync => file.sync_data(),
        })
    }

    /// The error of a read of the file, if there was one. A repair may take it for damage, and go back to an older commit.
    pub(crate) fn take_read_error(&self) -> Option<io::Error> {
        self.0.read_error.locked().take()
    }

    /// Notes a call, unless the changes are written through.
    fn hold(&self, call: impl FnOnce(&mut u64) -> Call) -> Option<io::Result<()>> {
        let mut changes = self.0.changes.writing();
        let Changes { length, calls, .. } = changes.as_mut()?;
        calls.push(call(length));
        Some(Ok(()))
    }
}

/// How many of `length` bytes from `offset` on lie before `end`.
fn before(end: u64, offset: u64, length: usize) -> usize {
    usize::try_from(end.saturating_sub(offset)).map_or(length, |bytes| bytes.min(length))
}

impl RandomAccess for Overlay {
    fn len(&self) -> io::Result<u64> {
        match &*self.0.changes.reading() {
            Some(changes) => Ok(changes.length),
            None => self.0.file.len(),
        }
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let held = self.0.changes.reading();
        let Some(changes) = &*held else {
            drop(held);
            return self.0.file.read(offset, out);
        };
        let length = out.len();
        if before(changes.length, offset, length) < length {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let (stored, added) = out.split_at_mut(before(changes.file_length, offset, length));
        if !stored.is_empty()
            && let Err(error) = self.0.file.read(offset, stored)
        {
            let copy = error
                .raw_os_error()
                .map_or(error.kind().into(), io::Error::from_raw_os_error);
            *self.0.read_error.locked() = Some(error);
            return Err(copy);
        }
        added.fill(0);
        for call in &changes.calls {
            match call {
                Call::Write(at, bytes) => {
                    let bytes = &bytes[before(offset, *at, bytes.len())..];
                    let out = &mut out[before(*at, offset, length)..];
                    let shared = bytes.len().min(out.len());
                    out[..shared].copy_from_slice(&bytes[..shared]);
                }
                Call::SetLength(end) => out[before(*end, offset, length)..].fill(0),
                Call::Sync => {}
            }
        }
        Ok(())
    }

    fn set_len(&self, new: u64) -> io::Result<()> {
        let held = self.hold(|length| {
            *length = new;
            Call::SetLength(new)
        });
        held.unwrap_or_else(|| self.0.file.set_len(new))
    }

    fn sync_data(&self) -> io::Result<()> {
        let held = self.hold(|_| Call::Sync);
        held.unwrap_or_else(|| self.0.file.sync_data())
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let held = self.hold(|length| {
            *length = (offset + bytes.len() as u64).max(*length);
            Call::Write(offset, bytes.to_vec())
        });
        held.unwrap_or_else(|| self.0.file.write(offset, bytes))
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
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
            let overlay = Overlay::new(Box::new(crate::directory::PlainFile(file.reopen().unwrap()))).unwrap();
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
            let reserve = Reserve::new(Arc::new(crate::directory::Memory::default()), &crate::Config::in_memory());
            overlay.write_through(&reserve).unwrap();
            // A write of no bytes does not lengthen a real file.
            overlay.set_len(copy.len() as u64).unwrap();
            prop_assert_eq!(fs::read(file.path()).unwrap(), copy);
        }
    }
}
