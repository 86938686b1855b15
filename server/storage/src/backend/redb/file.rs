//! The file under the database: a block of it that cannot be read costs whoever reads it, and nobody else.
//!
//! redb refuses everything after the first error of its file, for good. After a failed write or sync that is right. But one
//! block says nothing of the others, so such an error is kept from redb where that can be done: in a transaction that only
//! reads it unwinds to [`DatabaseFile::reading`], since nothing is half done there. One that writes has to be given up, and
//! the database opened again.

use std::any::Any;
use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use std::{fmt, io};

use redb::{BackendError, StorageBackend};

use crate::Error;
use crate::directory::{File, RandomAccess};
use crate::reserve::Reserve;

thread_local! {
    /// Whether the transaction that this thread works on only reads.
    static READS: Cell<bool> = const { Cell::new(false) };
    static SYNC_TIME: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// Time that this thread has spent in fsync since it last asked.
pub(crate) fn take_sync_time() -> Duration {
    SYNC_TIME.take()
}

/// What unwinds.
struct Unreadable(io::Error);

/// Runs `work` and turns a panic within redb, which a damaged file can cause, into an error.
pub(crate) fn guarded<T>(work: impl FnOnce() -> Result<T, Error>) -> Result<T, Error> {
    // Whoever wrote to a database does not write to it again before it is opened anew.
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| Err(caught(panic)))
}

fn caught(panic: Box<dyn Any + Send>) -> Error {
    let panic = match panic.downcast::<Unreadable>() {
        Ok(unreadable) => return Error::unreadable(unreadable.0),
        Err(panic) => panic,
    };
    let text = panic
        .downcast_ref::<String>()
        .map(String::as_str)
        .or_else(|| panic.downcast_ref::<&str>().copied());
    Error::damaged(text.unwrap_or("redb panicked"))
}

/// The file of a database, or of the write-ahead log. Its writes get space from the reserve. Clones share it.
#[derive(Clone)]
pub(in crate::backend) struct DatabaseFile(Arc<Shared>);

struct Shared {
    file: File,
    /// The first error of a write or a sync.
    failed: OnceLock<Error>,
    reserve: Arc<Reserve>,
}

impl fmt::Debug for DatabaseFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.file.fmt(f)
    }
}

impl DatabaseFile {
    pub(super) fn new(file: File, reserve: Arc<Reserve>) -> Self {
        Self(Arc::new(Shared {
            file,
            failed: OnceLock::new(),
            reserve,
        }))
    }

    /// Runs a read of a transaction that writes nothing, also if the file cannot be read everywhere.
    pub(super) fn reading<T>(&self, read: impl FnOnce() -> Result<T, Error>) -> Result<T, Error> {
        let before = READS.replace(true);
        let result = guarded(read);
        READS.set(before);
        // After a failed write redb refuses to read sound pages too. That must not count as damage.
        result.map_err(|error| self.judge(error))
    }

    /// Makes an error of redb final if a write or a sync has failed: what is on the disk is not known any more.
    pub(super) fn judge(&self, error: Error) -> Error {
        self.0.failed.get().cloned().unwrap_or(error)
    }

    fn written<T>(&self, result: io::Result<T>) -> io::Result<T> {
        result.inspect_err(|error| {
            let copy = || Error::failed(io::Error::new(error.kind(), error.to_string()));
            self.0.failed.get_or_init(copy);
        })
    }
}

impl RandomAccess for DatabaseFile {
    fn len(&self) -> io::Result<u64> {
        self.0.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.0.file.read(offset, out).map_err(|error| {
            if READS.get() {
                // Not a panic: nothing is said about it, and no lock is held here.
                resume_unwind(Box::new(Unreadable(error)));
            }
            error
        })
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.written(self.0.reserve.write(0, || self.0.file.set_len(length)))
    }

    fn sync_data(&self) -> io::Result<()> {
        let began = Instant::now();
        let synced = self.0.file.sync_data();
        SYNC_TIME.set(SYNC_TIME.get() + began.elapsed());
        self.written(synced)
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let write = || self.0.file.write(offset, bytes);
        self.written(self.0.reserve.write(bytes.len() as u64, write))
    }
}

/// A file as redb takes it.
#[derive(Debug)]
pub struct RedbFile<F>(pub F);

impl<F: RandomAccess> StorageBackend for RedbFile<F> {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.0.len()?)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        Ok(self.0.read(offset, out)?)
    }

    fn set_len(&self, length: u64) -> Result<(), BackendError> {
        Ok(self.0.set_len(length)?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(self.0.sync_data()?)
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> Result<(), BackendError> {
        Ok(self.0.write(offset, bytes)?)
    }
}
