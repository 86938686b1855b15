//! A line on standard error every few seconds, so that a terminal and a log both show that a long run is alive.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

use crate::{output::write_stderr, parse::size};

const INTERVAL: Duration = Duration::from_secs(5);

/// Counts the bytes of batches. Its thread ends after it is dropped.
pub(crate) struct Progress(Arc<AtomicU64>);

impl Progress {
    pub(crate) fn start() -> Self {
        let bytes = Arc::new(AtomicU64::new(0));
        let (watched, began) = (Arc::downgrade(&bytes), Instant::now());
        thread::spawn(move || {
            loop {
                thread::sleep(INTERVAL);
                let Some(bytes) = watched.upgrade() else {
                    return;
                };
                let read = size::human(bytes.load(Ordering::Relaxed).cast_signed());
                let seconds = began.elapsed().as_secs();
                write_stderr(&format!("note: read {read} of records in {seconds} s"));
            }
        });
        Self(bytes)
    }

    pub(crate) fn add(&self, bytes: u64) {
        self.0.fetch_add(bytes, Ordering::Relaxed);
    }
}
