//! A disk that can fail, fill and lose power.
//!
//! Writes go to the live image of a file; a sync of that file makes them durable. When the power fails, any subset of the
//! unsynced writes survives, in part or whole, in units of a sector. A name that was being made or deleted may be there or
//! not.
//!
//! A failed sync behaves as on Linux. Any part of its writes reaches the disk. The others stay readable until the file is
//! evicted, and no later sync writes them.
//!
//! `tests/simulation` includes this file: it needs the standard library, redb and two names from its parent alone.
#![allow(dead_code, reason = "the simulation uses more of it")]

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};

use super::{Directory, File, RandomAccess};

const SECTOR: usize = 512;
const PAGE: u64 = 4096;

/// Small, repeatable randomness.
#[derive(Clone, Debug)]
pub(super) struct Random(u64);

impl Random {
    pub(super) fn new(seed: u64) -> Random {
        Random(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ 0x1234_5678_9abc_def1)
    }

    pub(super) fn next(&mut self) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0.wrapping_mul(0x2545_f491_4f6c_dd1d)
    }

    /// A number in `[0, end)`.
    pub(super) fn below(&mut self, end: u64) -> u64 {
        self.next() % end
    }

    pub(super) fn chance(&mut self, percent: u64) -> bool {
        self.below(100) < percent
    }
}

/// What goes wrong, and at which write or sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// Nothing is written from that call on: the power is gone.
    Power(u64),
    /// That call fails, the others do not.
    Call(u64),
    /// The first sync from that call on fails.
    Sync(u64),
    /// Another program takes all free space just before that call.
    Full(u64),
}

#[derive(Clone, Debug)]
enum Change {
    Length(u64),
    Bytes { offset: u64, bytes: Vec<u8> },
}

/// The bytes of each file, by name.
pub(super) type Image = BTreeMap<String, Vec<u8>>;

#[derive(Clone, Debug, Default)]
struct Stored {
    live: Vec<u8>,
    durable: Vec<u8>,
    unsynced: Vec<Change>,
    /// The live image has writes of a failed sync.
    is_stale: bool,
    /// Its name is being made or deleted.
    is_uncertain: bool,
    unreadable: Range<u64>,
    /// The pages that take space, on a disk with a capacity.
    pages: BTreeSet<u64>,
}

#[derive(Clone, Debug, Default)]
struct Platter {
    files: BTreeMap<String, Stored>,
    calls: u64,
    fault: Option<Fault>,
    counts: Counts,
    /// In pages.
    capacity: Option<u64>,
    ignores_evictions: bool,
}

/// What was done to a disk.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counts {
    pub(super) syncs: u64,
    pub(super) written_bytes: u64,
    pub(super) read_bytes: u64,
    /// For lack of space.
    pub(super) refused_writes: u64,
}

/// A handle of the disk; storage gets a clone.
#[derive(Clone, Debug, Default)]
pub(super) struct Disk(Arc<Mutex<Platter>>);

/// An open file of a disk.
#[derive(Debug)]
pub(super) struct DiskFile {
    disk: Disk,
    name: String,
}

impl Disk {
    pub(super) fn new(image: Image, fault: Option<Fault>) -> Disk {
        let stored = |bytes: Vec<u8>| Stored {
            live: bytes.clone(),
            durable: bytes,
            ..Stored::default()
        };
        let files = image.into_iter().map(|(name, bytes)| (name, stored(bytes)));
        Disk(Arc::new(Mutex::new(Platter {
            files: files.collect(),
            fault,
            ..Platter::default()
        })))
    }

    pub(super) fn file(&self, name: &str) -> DiskFile {
        DiskFile {
            disk: self.clone(),
            name: name.to_owned(),
        }
    }

    /// Names of the volumes, oldest first.
    pub(super) fn volumes(&self) -> Vec<String> {
        let names = self.with(|platter| platter.files.keys().cloned().collect::<Vec<_>>());
        names
            .into_iter()
            .filter(|name| name.starts_with("volume-"))
            .collect()
    }

    /// Makes every read fail from now on that touches these bytes of a file.
    pub(super) fn spoil(&self, name: &str, bytes: Range<u64>) {
        let spoiled = self.with(|platter| platter.file(name).map(|it| it.unreadable = bytes));
        spoiled.expect("the file is there");
    }

    pub(super) fn counts(&self) -> Counts {
        self.with(|platter| platter.counts)
    }

    /// Whether the fault came.
    pub(super) fn failed(&self) -> bool {
        self.with(|platter| match platter.fault {
            Some(Fault::Power(at) | Fault::Call(at) | Fault::Full(at)) => platter.calls >= at,
            Some(Fault::Sync(_)) | None => false,
        })
    }

    /// Lets something go wrong from now on, its calls counted from here.
    pub(super) fn plan(&self, fault: Fault) {
        self.with(|platter| {
            platter.fault = Some(match fault {
                Fault::Power(at) => Fault::Power(platter.calls + at),
                Fault::Call(at) => Fault::Call(platter.calls + at),
                Fault::Sync(at) => Fault::Sync(platter.calls + at),
                Fault::Full(at) => Fault::Full(platter.calls + at),
            });
        });
    }

    /// Plants the mistake of a start that trusts the page cache.
    pub(super) fn ignore_evictions(&self) {
        self.with(|platter| platter.ignores_evictions = true);
    }

    /// Gives it the capacity with which so many bytes are free.
    pub(super) fn leave_free(&self, bytes: u64) {
        self.with(|platter| platter.capacity = Some(platter.used() + bytes / PAGE));
    }

    /// As [`Disk::after_kill`], with the capacity, the holes of the files, and the writes that are not on the disk.
    pub(super) fn after_kill_in_place(&self) -> Disk {
        let platter = self.with(|platter| Platter {
            fault: None,
            ..platter.clone()
        });
        Disk(Arc::new(Mutex::new(platter)))
    }

    /// Writes and syncs so far.
    pub(super) fn calls(&self) -> u64 {
        self.with(|platter| platter.calls)
    }

    /// What the operating system has after its process was killed.
    pub(super) fn after_kill(&self) -> Image {
        self.with(|platter| {
            let files = platter.files.iter();
            files
                .map(|(name, it)| (name.clone(), it.live.clone()))
                .collect()
        })
    }

    /// What is found after the power comes back.
    pub(super) fn after_power_loss(&self, random: &mut Random) -> Image {
        self.with(|platter| {
            let files = platter.files.iter().filter_map(|(name, file)| {
                let is_there = !file.is_uncertain || random.chance(50);
                is_there.then(|| (name.clone(), file.after_power_loss(random)))
            });
            files.collect()
        })
    }

    fn with<T>(&self, work: impl FnOnce(&mut Platter) -> T) -> T {
        work(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Counts a call and says whether it works.
    fn call<T>(&self, work: impl FnOnce(&mut Platter) -> io::Result<T>) -> io::Result<T> {
        self.with(|platter| platter.count_call().and_then(|()| work(platter)))
    }
}

impl Platter {
    fn count_call(&mut self) -> io::Result<()> {
        self.calls += 1;
        let fails = match self.fault {
            Some(Fault::Power(at)) => self.calls >= at,
            Some(Fault::Call(at)) => self.calls == at,
            Some(Fault::Full(at)) if self.calls == at => {
                self.capacity = Some(self.used());
                false
            }
            Some(Fault::Sync(_) | Fault::Full(_)) | None => false,
        };
        match fails {
            true => Err(io::Error::other("injected")),
            false => Ok(()),
        }
    }

    fn sync(&mut self, name: &str) -> io::Result<()> {
        let call = self.calls + 1;
        if matches!(self.fault, Some(Fault::Sync(at)) if at <= call) {
            self.fault = Some(Fault::Call(call));
        }
        if self.fault == Some(Fault::Call(call)) {
            self.file(name)?.fail_sync(&mut Random::new(call));
        }
        self.count_call()?;
        self.counts.syncs += 1;
        let file = self.file(name)?;
        apply(&mut file.durable, &std::mem::take(&mut file.unsynced));
        Ok(())
    }

    fn used(&self) -> u64 {
        self.files
            .values()
            .map(|file| file.pages.len() as u64)
            .sum()
    }

    /// Takes the space for these bytes of a file.
    fn occupy(&mut self, name: &str, bytes: Range<u64>) -> io::Result<()> {
        let Some(free) = self.capacity.map(|pages| pages - self.used()) else {
            return Ok(());
        };
        let (has, pages) = (
            &mut self.file(name)?.pages,
            bytes.start / PAGE..bytes.end.div_ceil(PAGE),
        );
        if pages.clone().filter(|page| !has.contains(page)).count() as u64 > free {
            self.counts.refused_writes += 1;
            return Err(io::ErrorKind::StorageFull.into());
        }
        has.extend(pages);
        Ok(())
    }

    fn file(&mut self, name: &str) -> io::Result<&mut Stored> {
        Ok(self.files.get_mut(name).ok_or(io::ErrorKind::NotFound)?)
    }
}

impl Stored {
    fn fail_sync(&mut self, random: &mut Random) {
        self.durable = self.after_power_loss(random);
        self.durable.resize(self.live.len(), 0);
        self.unsynced.clear();
        self.is_stale = true;
    }

    /// Dirty pages stay in the cache.
    fn evict(&mut self) {
        if std::mem::take(&mut self.is_stale) {
            self.live.clone_from(&self.durable);
            apply(&mut self.live, &self.unsynced);
        }
    }

    fn after_power_loss(&self, random: &mut Random) -> Vec<u8> {
        let mut image = self.durable.clone();
        let keep = [0, 50, 90, 100][random.below(4) as usize];
        for change in &self.unsynced {
            if !random.chance(keep) {
                continue;
            }
            match change {
                Change::Length(length) => image.resize(*length as usize, 0),
                Change::Bytes { offset, bytes } => {
                    let torn = random.chance(30);
                    for (at, sector) in bytes.chunks(SECTOR).enumerate() {
                        if !torn || random.chance(50) {
                            put(&mut image, *offset as usize + at * SECTOR, sector);
                        }
                    }
                }
            }
        }
        image
    }
}

fn apply(image: &mut Vec<u8>, changes: &[Change]) {
    for change in changes {
        match change {
            Change::Length(length) => image.resize(*length as usize, 0),
            Change::Bytes { offset, bytes } => put(image, *offset as usize, bytes),
        }
    }
}

fn put(image: &mut Vec<u8>, offset: usize, bytes: &[u8]) {
    let end = offset + bytes.len();
    if image.len() < end {
        image.resize(end, 0);
    }
    image[offset..end].copy_from_slice(bytes);
}

impl Directory for Disk {
    fn create(&self, name: &str) -> io::Result<File> {
        self.call(|platter| {
            let file = Stored {
                is_uncertain: true,
                ..Stored::default()
            };
            let old = platter.files.insert(name.to_owned(), file);
            assert!(old.is_none(), "{name} is overwritten");
            Ok(())
        })?;
        self.call(|platter| platter.file(name).map(|it| it.is_uncertain = false))?;
        self.open(name)
    }

    fn open(&self, name: &str) -> io::Result<File> {
        self.with(|platter| platter.file(name).map(drop))?;
        Ok(Box::new(self.file(name)))
    }

    fn remove(&self, names: &[String]) -> io::Result<()> {
        for name in names {
            self.call(|platter| {
                let file = platter.files.get_mut(name);
                file.into_iter().for_each(|it| it.is_uncertain = true);
                Ok(())
            })?;
        }
        self.call(|platter| {
            platter.files.retain(|name, _| !names.contains(name));
            Ok(())
        })
    }

    fn sync(&self) -> io::Result<()> {
        self.call(|platter| {
            let files = platter.files.values_mut();
            files.for_each(|file| file.is_uncertain = false);
            Ok(())
        })
    }

    fn size(&self, name: &str) -> io::Result<u64> {
        self.file(name).len()
    }

    fn free_bytes(&self) -> io::Result<u64> {
        self.with(|platter| {
            Ok(platter
                .capacity
                .map_or(u64::MAX, |pages| (pages - platter.used()) * PAGE))
        })
    }

    fn allocate(&self, name: &str, bytes: u64) -> io::Result<()> {
        self.with(|platter| {
            platter.capacity.ok_or(io::ErrorKind::Unsupported)?;
            platter.files.entry(name.to_owned()).or_default();
            platter.occupy(name, 0..bytes)
        })?;
        self.file(name).set_len(bytes)
    }

    fn evict(&self, name: &str) {
        self.with(|platter| {
            let file = platter.files.get_mut(name);
            if let Some(file) = file.filter(|_| !platter.ignores_evictions) {
                file.evict();
            }
        });
    }
}

impl RandomAccess for DiskFile {
    fn len(&self) -> io::Result<u64> {
        self.disk
            .with(|platter| Ok(platter.file(&self.name)?.live.len() as u64))
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.disk.with(|platter| {
            platter.counts.read_bytes += out.len() as u64;
            let file = platter.file(&self.name)?;
            let end = offset + out.len() as u64;
            if offset < file.unreadable.end && file.unreadable.start < end {
                return Err(io::Error::other("injected"));
            }
            let bytes = file.live.get(offset as usize..end as usize);
            out.copy_from_slice(bytes.ok_or(io::ErrorKind::UnexpectedEof)?);
            Ok(())
        })
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.disk.call(|platter| {
            let file = platter.file(&self.name)?;
            file.live.resize(length as usize, 0);
            file.pages.retain(|page| page * PAGE < length);
            file.unsynced.push(Change::Length(length));
            Ok(())
        })
    }

    fn sync_data(&self) -> io::Result<()> {
        self.disk.with(|platter| platter.sync(&self.name))
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.disk.call(|platter| {
            platter.occupy(&self.name, offset..offset + bytes.len() as u64)?;
            platter.counts.written_bytes += bytes.len() as u64;
            let file = platter.file(&self.name)?;
            put(&mut file.live, offset as usize, bytes);
            let bytes = bytes.to_vec();
            file.unsynced.push(Change::Bytes { offset, bytes });
            Ok(())
        })
    }
}
