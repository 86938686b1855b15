//! The files of a storage: on a disk, in memory, or wherever a simulation keeps them.

mod files;
mod memory;
mod overlay;

use std::io;

use redb::StorageBackend;

pub(super) use files::Files;
pub(super) use memory::Memory;
pub(super) use overlay::Overlay;

/// An open file.
pub type File = Box<dyn StorageBackend>;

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

    /// Bytes of the disk that a file takes.
    fn size(&self, name: &str) -> io::Result<u64>;
}
