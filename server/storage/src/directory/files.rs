//! The files of a data directory.

use std::fs::{self, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::mpsc::{SyncSender, sync_channel};

use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;

use super::{Directory, File, RandomAccess, paced};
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

    /// The lock keeps a second process out even after somebody has deleted `kelda.lock`.
    fn open_locked(&self, name: &str, options: &mut OpenOptions) -> io::Result<File> {
        let file = options.read(true).open(self.path.join(name))?;
        match file.try_lock() {
            Err(TryLockError::WouldBlock) => Err(Errno::BUSY.into()),
            _ => Ok(Box::new(PlainFile(file))),
        }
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
        let file = self.open_locked(name, private().create_new(true))?;
        self.directory.sync_all()?;
        Ok(file)
    }

    fn open(&self, name: &str) -> io::Result<File> {
        self.open_locked(name, OpenOptions::new().write(true))
    }

    fn open_read_only(&self, name: &str) -> io::Result<File> {
        Ok(Box::new(PlainFile(fs::File::open(self.path.join(name))?)))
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

    fn sync(&self) -> io::Result<()> {
        self.directory.sync_all()
    }

    fn size(&self, name: &str) -> io::Result<u64> {
        // Not its length: redb leaves holes at the end.
        Ok(fs::metadata(self.path.join(name))?.blocks() * STAT_BLOCK_BYTES)
    }

    fn free_bytes(&self) -> io::Result<u64> {
        let disk = rustix::fs::fstatvfs(&self.directory)?;
        // Some file systems give no figures.
        match disk.f_blocks {
            0 => Ok(u64::MAX),
            _ => Ok(disk.f_bavail.saturating_mul(disk.f_frsize)),
        }
    }

    fn allocate(&self, name: &str, bytes: u64) -> io::Result<()> {
        let file = private().truncate(false).open(self.path.join(name))?;
        let before = file.metadata()?.len();
        if bytes <= before {
            return file.set_len(bytes);
        }
        // A failed call may have taken a part.
        fallocate(&file, FallocateFlags::empty(), 0, bytes)
            .or_else(|error| file.set_len(before).and(Err(error.into())))
    }

    #[cfg(target_os = "linux")]
    fn evict(&self, name: &str) {
        if let Ok(file) = fs::File::open(self.path.join(name)) {
            let _ = rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed);
        }
    }
}

/// A file of the operating system.
#[derive(Debug)]
pub(crate) struct PlainFile(pub(crate) fs::File);

impl RandomAccess for PlainFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.0.read_exact_at(out, offset)
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.0.set_len(length)
    }

    fn sync_data(&self) -> io::Result<()> {
        paced::write_back(|slice| kelda_sys::start_writeback(&self.0, slice).is_ok());
        self.0.sync_data()
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        paced::note_write(offset..offset + bytes.len() as u64);
        self.0.write_all_at(bytes, offset)
    }
}

impl Drop for PlainFile {
    fn drop(&mut self) {
        // A child process shares the lock between its fork and its exec.
        let _ = self.0.unlock();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_made_or_deleted_only_with_a_sync_of_the_directory() {
        let dir = tempfile::tempdir().unwrap();
        let (pipe, _) = io::pipe().unwrap();
        let files = Files {
            // A pipe refuses every sync.
            directory: std::os::fd::OwnedFd::from(pipe).into(),
            ..Files::new(dir.path()).unwrap()
        };
        assert!(files.create("volume").is_err() && dir.path().join("volume").exists());
        assert!(
            files.remove(&["volume".to_owned()]).is_err() && !dir.path().join("volume").exists()
        );
    }

    #[test]
    fn a_file_is_open_for_one_writer_at_a_time() {
        let dir = tempfile::tempdir().unwrap();
        let files = Files::new(dir.path()).unwrap();
        let first = files.create("log").unwrap();
        assert_eq!(
            files.open("log").unwrap_err().kind(),
            io::ErrorKind::ResourceBusy
        );
        drop(first);
        files.open("log").unwrap();
    }
}
