//! Damage to what a node has stored, as a bad disk does it.

use std::path::Path;

use kelda_server::storage::{Config, Hooks, Storage};
use redb::{
    Database, ReadOnlyDatabase, ReadableDatabase as _, ReadableTable as _, TableDefinition,
};

use super::Node;
use crate::{calls, files};

type Row = (Vec<u8>, Vec<u8>);

/// What is damaged of a group.
#[derive(Clone, Copy, Debug)]
pub enum Damage {
    /// The row that says where its log ends: the replica cannot be opened.
    End,
    /// A large entry: that is found once somebody reads it.
    Entry,
}

/// Number of the row with the end of the log.
const LAST: u8 = 2;
const METADATA: &str = "kelda.redb";

impl Node {
    /// Lets the disk give errors, from the next start on, where some entries of a group are; the node must not run.
    pub fn make_unreadable(&mut self, group: u64) {
        let place = self.place(group);
        let volumes = files::volumes(self.directory());
        // Another volume may have the same bytes from a replica that was replaced, and nobody reads those.
        let entries = volumes.iter().flat_map(|volume| {
            let rows = rows(volume, "heads", &place).into_iter();
            rows.map(move |(_, entry)| (volume, entry))
        });
        let entries: Vec<_> = entries.collect();
        // At the ends others may have rows in the same block.
        let (volume, entry) = &entries[entries.len() / 2];
        // Also where it was before the database has moved it.
        let places = files::places(volume, entry);
        let places: Vec<String> = places.iter().map(usize::to_string).collect();
        let library = calls::library(self.directory().parent().expect("it is of a cluster"));
        let environment = &mut self.options.environment;
        // A second copy of the library would wait for the locks of the first.
        if !environment.iter().any(|it| it.1.ends_with("calls.so")) {
            environment.push(("LD_PRELOAD".to_owned(), library.display().to_string()));
        }
        environment.extend([
            ("UNREADABLE_FILE".to_owned(), volume.display().to_string()),
            ("UNREADABLE".to_owned(), places.join(",")),
        ]);
    }

    /// Flips one bit of a group; the node must not run.
    pub fn damage(&self, group: u64, damage: Damage) {
        let mut prefix = self.place(group);
        let (files, table) = match damage {
            Damage::End => {
                prefix.push(LAST);
                // A start would take the row from there.
                std::fs::remove_file(self.directory().join("kelda.mirror.redb")).expect("removed");
                (vec![self.directory().join(METADATA)], "meta")
            }
            Damage::Entry => (files::volumes(self.directory()), "chunks"),
        };
        let mut found = files.iter().filter_map(|file| {
            let row = rows(file, table, &prefix).into_iter().next()?;
            Some((file, row))
        });
        let (file, (key, mut value)) = found.next().expect("one is there");
        let middle = value.len() / 2;
        value[middle] ^= 1;
        let database = Database::open(file).expect("it is closed");
        let write = database.begin_write().expect("a transaction");
        {
            let mut table = write.open_table(definition(table)).expect("a table");
            let written = table.insert(key.as_slice(), value.as_slice());
            written.expect("written");
        }
        write.commit().expect("committed");
    }

    /// What the keys of a group begin with: the upper 16 bits count how often it has come back after a deletion. Afterwards
    /// all rows are in their tables, also those that a kill had left in the write-ahead log.
    fn place(&self, group: u64) -> Vec<u8> {
        let config = Config {
            data_dir: Some(self.directory().to_owned()),
            free_floor_bytes: 0,
            tail_bytes: 0,
            cache_bytes: 1 << 20,
            volume_bytes: 256 << 20,
            allows_damage: false,
        };
        // On a runtime of its own, since the caller may be on one.
        let close = |storage: Storage| {
            let runtime = tokio::runtime::Builder::new_current_thread().build();
            runtime.expect("a runtime").block_on(storage.close())
        };
        let storage = Storage::open(config, Hooks::default()).expect("it opens");
        let closed = std::thread::spawn(move || close(storage)).join();
        closed.expect("no panic").expect("it closes");
        let rows = rows(&self.directory().join(METADATA), "meta", &[]);
        let places = rows.iter().map(|(key, _)| &key[..8]);
        let places = places.filter(|place| place[2..] == group.to_be_bytes()[2..]);
        places.max().expect("it is stored").to_vec()
    }
}

fn definition(table: &str) -> TableDefinition<'_, &'static [u8], &'static [u8]> {
    TableDefinition::new(table)
}

/// The rows of a table of a closed file whose keys begin with `prefix`.
fn rows(file: &Path, table: &str, prefix: &[u8]) -> Vec<Row> {
    let database = ReadOnlyDatabase::open(file).expect("it is closed");
    let read = database.begin_read().expect("a transaction");
    let table = read.open_table(definition(table)).expect("a table");
    let rows = table.iter().expect("rows").map(|row| row.expect("read"));
    let rows = rows.filter(|(key, _)| key.value().starts_with(prefix));
    rows.map(|(key, value)| (key.value().to_vec(), value.value().to_vec()))
        .collect()
}
