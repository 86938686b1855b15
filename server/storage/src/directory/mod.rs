//! The files of a storage: on a disk, in memory, or wherever a simulation keeps them.

mod files;
mod memory;
mod overlay;
mod paced;
mod shadow;

use std::fmt::Debug;
use std::io;
use std::ops::Range;

pub(super) use files::{Files, PlainFile};
pub(super) use memory::Memory;
pub(super) use overlay::Overlay;
pub(super) use paced::{Pacer, Patience};
pub(super) use shadow::Shadow;

/// What a disk reads or fails to read as a whole, and the smallest page of redb.
pub(super) const PAGE_BYTES: usize = 4096;

/// An open file.
pub type File = Box<dyn RandomAccess>;

/// What a storage does with a file. Every method blocks.
#[allow(clippy::len_without_is_empty, reason = "as std's metadata of a file")]
pub trait RandomAccess: Debug + Send + Sync + 'static {
    /// Its length in bytes.
    fn len(&self) -> io::Result<u64>;

    /// Fills all of `out`, or fails.
    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()>;

    /// Cuts it, or adds zeros.
    fn set_len(&self, length: u64) -> io::Result<()>;

    /// Makes all writes so far durable.
    fn sync_data(&self) -> io::Result<()>;

    /// Writes all of `bytes`, or fails.
    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;
}

/// The files of one storage, by name. Every method blocks.
pub trait Directory: Send + Sync + 'static {
    /// Makes an empty file. Its name is durable on return.
    fn create(&self, name: &str) -> io::Result<File>;

    /// Opens a file to read and write it.
    fn open(&self, name: &str) -> io::Result<File>;

    /// Opens a file only to read it.
    fn open_read_only(&self, name: &str) -> io::Result<File> {
        self.open(name)
    }

    /// Deletes those of the files that are there, also after one has failed. Durable on return.
    fn remove(&self, names: &[String]) -> io::Result<()>;

    /// Makes the names of all files durable.
    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    /// Bytes of the disk that a file takes.
    fn size(&self, name: &str) -> io::Result<u64>;

    /// Bytes that are free on the disk.
    fn free_bytes(&self) -> io::Result<u64> {
        Ok(u64::MAX)
    }

    /// Makes, grows or shrinks a file that holds nothing, so that it takes so many bytes of the disk.
    fn allocate(&self, _name: &str, _bytes: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Drops the clean pages of a file from the page cache, where that can be done.
    fn evict(&self, _name: &str) {}
}

/// Reads a range of a file, with zeros for the pages that cannot be read. Also returns the error, if there was one.
pub(super) fn read_pages(file: &File, range: Range<u64>) -> (Vec<u8>, Option<io::Error>) {
    let mut bytes = vec![0; (range.end - range.start) as usize];
    let error = file.read(range.start, &mut bytes).err();
    if error.is_some() {
        for (page, at) in bytes.chunks_mut(PAGE_BYTES).zip(range.step_by(PAGE_BYTES)) {
            if file.read(at, page).is_err() {
                page.fill(0);
            }
        }
    }
    (bytes, error)
}
