//! Memory for the producer sessions of all partitions that this node has.
//!
//! What a partition remembers is decided by its log, on every replica alike. So where this node has too many sessions, the
//! entries that it proposes say how many the partition may keep. Idempotency keys have a second budget of this kind.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

/// What all partitions of a node share.
#[derive(Debug)]
pub(super) struct SessionMemory {
    bytes_max: u64,
    bytes: AtomicU64,
    partitions: AtomicU64,
    forgotten: AtomicU64,
}

impl SessionMemory {
    pub(super) fn new(bytes_max: u64) -> Self {
        Self {
            bytes_max,
            bytes: AtomicU64::new(0),
            partitions: AtomicU64::new(0),
            forgotten: AtomicU64::new(0),
        }
    }

    /// Memory that there is.
    pub(super) fn bytes_max(&self) -> u64 {
        self.bytes_max
    }

    /// Memory that they take, about.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes.load(Relaxed)
    }

    /// Sessions that were forgotten since the start.
    pub(super) fn forgotten(&self) -> u64 {
        self.forgotten.load(Relaxed)
    }
}

impl Default for SessionMemory {
    fn default() -> Self {
        Self::new(u64::MAX)
    }
}

/// The part of one partition, given back when it is dropped.
#[derive(Debug)]
pub(super) struct SessionShare {
    memory: Arc<SessionMemory>,
    bytes: AtomicU64,
}

impl SessionShare {
    pub(super) fn of(memory: Arc<SessionMemory>) -> Self {
        memory.partitions.fetch_add(1, Relaxed);
        Self {
            memory,
            bytes: AtomicU64::new(0),
        }
    }

    /// Notes what the partition's sessions take now.
    pub(super) fn set(&self, bytes: u64) {
        let before = self.bytes.swap(bytes, Relaxed);
        if bytes >= before {
            self.memory.bytes.fetch_add(bytes - before, Relaxed);
        } else {
            self.memory.bytes.fetch_sub(before - bytes, Relaxed);
        }
    }

    /// Notes that sessions were forgotten.
    pub(super) fn forgot(&self, sessions: u64) {
        self.memory.forgotten.fetch_add(sessions, Relaxed);
    }

    /// What the partition's sessions may take, if all take too much and these more than an equal share.
    pub(super) fn bytes_max(&self) -> Option<u64> {
        let (all, all_max) = (self.memory.bytes(), self.memory.bytes_max);
        let equal = all_max / self.memory.partitions.load(Relaxed).max(1);
        (all > all_max && self.bytes.load(Relaxed) > equal).then_some(equal)
    }
}

#[cfg(test)]
impl Default for SessionShare {
    fn default() -> Self {
        Self::of(Arc::default())
    }
}

impl Drop for SessionShare {
    fn drop(&mut self) {
        self.set(0);
        self.memory.partitions.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_with_more_than_an_equal_share_give_up_what_is_more() {
        let memory = Arc::new(SessionMemory::new(100));
        let [one, other] = [(); 2].map(|()| SessionShare::of(Arc::clone(&memory)));
        one.set(60);
        other.set(40);
        assert_eq!((one.bytes_max(), memory.bytes()), (None, 100));
        other.set(140);
        assert_eq!((one.bytes_max(), other.bytes_max()), (Some(50), Some(50)));
        one.set(50);
        assert_eq!((one.bytes_max(), other.bytes_max()), (None, Some(50)));
        drop(other);
        assert_eq!((one.bytes_max(), memory.bytes()), (None, 50));
    }
}
