//! A directory whose changes stay in memory, so that a storage can be opened without changing a byte of it.

use std::collections::HashMap;
use std::io;
use std::sync::Mutex;

use kelda_types::lock::Locked as _;

use super::memory::Bytes;
use super::{Directory, File, Overlay, RandomAccess as _};

pub(crate) struct Shadow<D> {
    original: D,
    /// The files that were opened for writing; `None`: deleted.
    changed: Mutex<HashMap<String, Option<Overlay>>>,
}

impl<D> Shadow<D> {
    pub(crate) fn new(original: D) -> Self {
        Self {
            original,
            changed: Mutex::default(),
        }
    }

    fn changed(&self, name: &str) -> io::Result<Option<Overlay>> {
        let changed = self.changed.locked().get(name).cloned();
        changed
            .map(|file| file.ok_or_else(|| io::ErrorKind::NotFound.into()))
            .transpose()
    }

    fn cover(&self, name: &str, file: File) -> io::Result<File> {
        let file = Overlay::new(file)?;
        self.changed
            .locked()
            .insert(name.to_owned(), Some(file.clone()));
        Ok(Box::new(file))
    }
}

impl<D: Directory> Directory for Shadow<D> {
    fn create(&self, name: &str) -> io::Result<File> {
        self.cover(name, Box::new(Bytes::default()))
    }

    fn open(&self, name: &str) -> io::Result<File> {
        self.cover(name, self.open_read_only(name)?)
    }

    fn open_read_only(&self, name: &str) -> io::Result<File> {
        match self.changed(name)? {
            Some(file) => Ok(Box::new(file)),
            None => self.original.open_read_only(name),
        }
    }

    fn remove(&self, names: &[String]) -> io::Result<()> {
        let removed = names.iter().map(|name| (name.clone(), None));
        self.changed.locked().extend(removed);
        Ok(())
    }

    fn size(&self, name: &str) -> io::Result<u64> {
        match self.changed(name)? {
            Some(file) => file.len(),
            None => self.original.size(name),
        }
    }

    /// So no checkpoint and no rewrite fills the memory.
    fn free_bytes(&self) -> io::Result<u64> {
        Ok(0)
    }
}
