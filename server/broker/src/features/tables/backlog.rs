//! Reads ahead for a watcher that passes of compaction keep overtaking.
//!
//! Each pass moves the values that it lacks further back, so at its own pace it may never reach them. The node scans faster than
//! a pass copies, so it reaches the end of the log, and keeps the newest entry of each key until the watcher has taken it.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use kelda_admission::{Answer, Room};
use kelda_proto::{internal::v1::TableResponse, v1::KeyEntry};

use super::entry::{Entries, detached, memory, revision};

/// The newest entries before `end` that a watcher lacks.
#[derive(Default)]
pub(super) struct Backlog {
    pub(super) end: u64,
    entries: BTreeMap<u64, KeyEntry>,
    revisions: HashMap<Bytes, u64>,
    bytes: usize,
    /// They count it among the responses of the node.
    rooms: Vec<Room>,
    reserved_bytes: usize,
}

impl Backlog {
    pub(super) fn new(from: u64) -> Self {
        Self {
            end: from,
            ..Self::default()
        }
    }

    /// Adds the result of a scan from `end`. Returns whether the node can spare the memory.
    pub(super) fn add(&mut self, found: &TableResponse, room: Room, answer: &Answer) -> bool {
        for entry in found.entries.iter().map(detached) {
            // The key of the map is a part of the entry that it names.
            let replaced = self.revisions.remove(&entry.key);
            let replaced = replaced.and_then(|it| self.entries.remove(&it));
            self.bytes = self.bytes + bytes(&entry) - replaced.as_ref().map_or(0, bytes);
            self.revisions.insert(entry.key.clone(), revision(&entry));
            self.entries.insert(revision(&entry), entry);
        }
        self.end = found.next_offset;
        let is_lean = room.is_lean();
        if self.bytes > self.reserved_bytes {
            room.shrink_to(self.bytes - self.reserved_bytes);
            self.reserved_bytes += room.bytes();
            self.rooms.push(room);
        }
        !is_lean && answer.has_plenty()
    }

    /// The entries from `next` on, as a scan would find them after a pass.
    pub(super) fn read(&self, next: u64, mut entries: Entries) -> TableResponse {
        let mut unread = self.entries.range(next..);
        let left = unread.find(|(_, it)| !entries.add(KeyEntry::clone(it)));
        TableResponse {
            entries: entries.taken,
            next_offset: left.map_or(self.end, |(revision, _)| *revision),
            ..TableResponse::default()
        }
    }
}

/// With its places in both maps, which may be half empty.
fn bytes(entry: &KeyEntry) -> usize {
    memory(entry) as usize + size_of::<KeyEntry>() + 2 * size_of::<(Bytes, u64)>()
}
