//! What the readers of a database see when its writer fails.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use redb::StorageBackend;

use super::{Commit, Databases};
use crate::directory::{File, Memory};
use crate::keys::Table;
use crate::{Config, Error, backend};

#[derive(Debug)]
struct FailingSync {
    file: File,
    fails: Arc<AtomicBool>,
}

impl StorageBackend for FailingSync {
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.file.read(offset, out)
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.file.set_len(length)
    }

    fn sync_data(&self) -> io::Result<()> {
        match self.fails.load(Ordering::SeqCst) {
            true => Err(io::Error::other("injected")),
            false => self.file.sync_data(),
        }
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.file.write(offset, bytes)
    }
}

#[test]
fn a_read_after_a_failed_sync_reports_that_failure_and_no_damage() {
    let config = Config {
        data_dir: None,
        free_floor_bytes: 0,
        tail_bytes: 0,
        cache_bytes: 0,
        volume_bytes: 1 << 20,
        allows_damage: false,
    };
    let databases = Databases::new(Arc::new(Memory::default()), &config);
    let fails = Arc::new(AtomicBool::new(false));
    let file = FailingSync {
        file: databases.create("volume").unwrap(),
        fails: fails.clone(),
    };
    let database = databases.open(Box::new(file), config.cache_bytes).unwrap();
    let set = |table| {
        database.write(Commit::OnePhase, |changes| {
            changes.set(table, b"key", Some(&[7; 10_000])).map(drop)
        })
    };
    set(Table::Chunks).unwrap();
    let snapshot = database.snapshot().unwrap();
    fails.store(true, Ordering::SeqCst);
    set(Table::Heads).unwrap_err();
    let read = backend::get(&*snapshot, Table::Chunks, b"key");
    assert!(matches!(read, Err(Error::Failed(_))), "{read:?}");
}
