//! The files of a data directory.

use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::mpsc::{SyncSender, sync_channel};

use redb::backends::FileBackend;

use super::{Directory, File};
use crate::marker::private;

/// Bytes of a block as counted by the operating system.
const STAT_BLOCK_BYTES: u64 = 512;
/// Deleted files that may wait to be closed. Beyond that, whoever deletes them closes them.
const CLOSING_MAX: usize = 64;

pub(crate) struct Files {
    path: PathBuf,
    /// Kept open, so that a sync needs no further file descriptor.
    directory: fs::File,
    /// To the thread that closes deleted files. It starts with the first one, and ends with this sender.
    closing: OnceLock<SyncSender<fs::File>>,
}

impl Files {
    pub(crate) fn new(path: &Path) -> io::Result<Self> {
        Ok(Self {
            path: path.to_owned(),
            directory: fs::File::open(path)?,
            closing: OnceLock::new(),
        })
    }

    fn open_with(&self, name: &str, options: &mut OpenOptions) -> io::Result<File> {
        let file = options.read(true).open(self.path.join(name))?;
        Ok(Box::new(FileBackend::new(file).map_err(io::Error::other)?))
    }

    /// The kernel frees the blocks of a deleted file when it is closed. That takes some 0.2 s a GiB, which the writer
    /// has not got.
    fn close_later(&self, file: fs::File) {
        let closing = self.closing.get_or_init(|| {
            let (sender, files) = sync_channel(CLOSING_MAX);
            let thread = std::thread::Builder::new().name("kelda-unlink".to_owned());
            // Without the thread, sending fails and closes the file here.
            let _ = thread.spawn(move || files.into_iter().for_each(drop));
            sender
        });
        let _ = closing.try_send(file);
    }
}

impl Directory for Files {
    fn create(&self, name: &str) -> io::Result<File> {
        let file = self.open_with(name, private().create_new(true))?;
        self.directory.sync_all()?;
        Ok(file)
    }

    fn open(&self, name: &str) -> io::Result<File> {
        self.open_with(name, OpenOptions::new().write(true))
    }

    fn open_read_only(&self, name: &str) -> io::Result<File> {
        self.open_with(name, &mut OpenOptions::new())
    }

    fn remove(&self, names: &[String]) -> io::Result<()> {
        let (mut removed, mut result) = (Vec::new(), Ok(()));
        for name in names {
            let path = self.path.join(name);
            removed.extend(fs::File::open(&path));
            match fs::remove_file(path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => result = Err(error),
                _ => {}
            }
        }
        self.directory.sync_all()?;
        removed.into_iter().for_each(|file| self.close_later(file));
        result
    }

    fn size(&self, name: &str) -> io::Result<u64> {
        // Not its length: redb leaves holes at the end.
        Ok(fs::metadata(self.path.join(name))?.blocks() * STAT_BLOCK_BYTES)
    }
}
