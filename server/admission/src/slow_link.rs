//! Whether the bytes of a connection move slowly. Its messages then wait behind each other, and that is no fault of the client: so
//! timeouts count from the last progress. The socket reports it, and reports none while the connection is quick or silent.

use std::{
    sync::{
        Mutex,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use kelda_types::lock::Locked as _;
use tokio::time::Instant;

/// See the module.
#[derive(Debug, Default)]
pub struct SlowLink {
    moved: Mutex<Option<Instant>>,
    needs_ping: AtomicBool,
}

impl SlowLink {
    /// The client has taken bytes that had to wait for it.
    pub fn note_download(&self) {
        *self.moved.locked() = Some(Instant::now());
    }

    /// Bytes keep arriving, and the client has heard nothing for a while.
    pub fn note_upload(&self) {
        *self.moved.locked() = Some(Instant::now());
        self.needs_ping.store(true, Relaxed);
    }

    /// Whether an upload was noted since the last call.
    pub fn take_ping(&self) -> bool {
        self.needs_ping.load(Relaxed) && self.needs_ping.swap(false, Relaxed)
    }

    /// The time of the last progress in either direction.
    pub fn moved(&self) -> Option<Instant> {
        *self.moved.locked()
    }

    /// Whether the last progress is less than `time` ago.
    pub fn moved_within(&self, time: Duration) -> bool {
        self.moved().is_some_and(|it| it.elapsed() < time)
    }
}
