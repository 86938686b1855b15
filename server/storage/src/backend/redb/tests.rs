//! What the readers of a database see of its writes, and when its writer fails.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;

use super::{Commit, Databases};
use crate::directory::{File, Memory, RandomAccess};
use crate::keys::Table;
use crate::{Config, Error, backend};

#[derive(Debug)]
struct FailingSync {
    file: File,
    fails: Arc<AtomicBool>,
}

impl RandomAccess for FailingSync {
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

fn databases() -> Databases {
    let config = Config {
        data_dir: None,
        free_floor_bytes: 0,
        tail_bytes: 0,
        cache_bytes: 0,
        volume_bytes: 1 << 20,
        allows_damage: false,
    };
    Databases::new(Arc::new(Memory::default()), &config)
}

#[test]
fn a_read_after_a_failed_sync_reports_that_failure_and_no_damage() {
    let databases = databases();
    let fails = Arc::new(AtomicBool::new(false));
    let file = FailingSync {
        file: databases.create("volume").unwrap(),
        fails: fails.clone(),
    };
    let database = databases.open(Box::new(file), 0).unwrap();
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

proptest! {
    #[test]
    fn runs_of_rows_join_and_replace_those_before_them(
        writes in vec(btree_map((0..3u64, 0..30u64), 0..3000usize, 0..20), 1..5),
    ) {
        let databases = databases();
        let database = databases.open(databases.create("volume").unwrap(), 0).unwrap();
        let mut expected = BTreeMap::new();
        for (number, lengths) in (0u8..).zip(writes) {
            let row = |((place, index), length): ((u64, u64), usize)| {
                let key = [place, index].map(u64::to_be_bytes).concat();
                expected.insert(key.clone(), vec![number; length]);
                (Table::Heads, Bytes::from(key), vec![Bytes::from(vec![number; length])])
            };
            let rows: Vec<_> = lengths.into_iter().map(row).collect();
            database.write(Commit::OnePhase, |it| it.make(Table::Heads).and(it.put_all(&rows))).unwrap();
        }
        let found = backend::all(&*database.snapshot().unwrap(), Table::Heads, &[], &[1]).unwrap();
        prop_assert_eq!(found, Vec::from_iter(expected));
    }
}
