//! Ends a process that hangs, and says at what: nobody else would.

use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::{
    io::{self, Write as _},
    process, thread,
    time::Duration,
};

/// Watches until it is dropped.
pub(crate) struct Watchdog {
    _watched: SyncSender<()>,
}

impl Watchdog {
    /// Aborts the process after `limit`, with the name of this thread, which is that of its test, and what is `known` then.
    pub(crate) fn watch(limit: Duration, known: impl FnOnce() -> String + Send + 'static) -> Self {
        let name = thread::current().name().unwrap_or_default().to_owned();
        let (watched, end) = sync_channel::<()>(0);
        thread::spawn(move || {
            if end.recv_timeout(limit) == Err(RecvTimeoutError::Timeout) {
                // The test harness captures `eprintln!`, and the abort would lose it.
                let _ = writeln!(
                    io::stderr(),
                    "{name} hangs: it has not ended within {limit:?}. {}",
                    known()
                );
                process::abort();
            }
        });
        Self { _watched: watched }
    }
}
