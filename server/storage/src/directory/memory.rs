//! Files in memory, for a node without a data directory.

use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Mutex};

use kelda_types::lock::Locked as _;
use redb::{StorageBackend as _, backends::InMemoryBackend};

use super::{Directory, File, RandomAccess};

#[derive(Default)]
pub(crate) struct Memory(Mutex<HashMap<String, Bytes>>);

/// The bytes of a file, which outlive the database that closes it. Clones share them.
#[derive(Clone, Debug, Default)]
pub(super) struct Bytes(Arc<InMemoryBackend>);

impl Directory for Memory {
    fn create(&self, name: &str) -> io::Result<File> {
        let file = Bytes::default();
        self.0.locked().insert(name.to_owned(), file.clone());
        Ok(Box::new(file))
    }

    fn open(&self, name: &str) -> io::Result<File> {
        let file = self.0.locked().get(name).cloned();
        Ok(Box::new(file.ok_or(io::ErrorKind::NotFound)?))
    }

    fn remove(&self, names: &[String]) -> io::Result<()> {
        self.0.locked().retain(|name, _| !names.contains(name));
        Ok(())
    }

    fn size(&self, name: &str) -> io::Result<u64> {
        self.open(name)?.len()
    }
}

impl RandomAccess for Bytes {
    fn len(&self) -> io::Result<u64> {
        Ok(self.0.len()?)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        Ok(self.0.read(offset, out)?)
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        Ok(self.0.set_len(length)?)
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let end = offset + bytes.len() as u64;
        if self.0.len()? < end {
            self.0.set_len(end)?;
        }
        Ok(self.0.write(offset, bytes)?)
    }
}
