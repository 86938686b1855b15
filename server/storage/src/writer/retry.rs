//! Retries writes while the system lacks disk space or file descriptors. A failed write would end the process, and so
//! would every start after it.

use std::time::Duration;

use crate::backend::{Engine, Transaction};
use crate::{Error, handle::Shared, reserve::Reserve};

/// The pause between two attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Waits until the disk has free space for so many bytes.
///
/// # Errors
/// [`Error::Closed`] if storage was closed meanwhile.
pub(super) fn wait_for_free_space(
    engine: &Engine,
    reserve: &mut Option<Reserve>,
    shared: &Shared,
    bytes: u64,
) -> Result<(), Error> {
    let Some(reserve) = reserve else {
        return Ok(());
    };
    let mut waits = false;
    while !reserve.has_free_space_for(bytes) {
        if !std::mem::replace(&mut waits, true) {
            tracing::error!(
                bytes,
                "the disk is full: writes wait until there is free space; free disk space"
            );
            engine.remove_empty_files()?;
        }
        pause(shared)?;
    }
    if waits {
        tracing::info!("the disk has free space again: writes continue");
    }
    Ok(())
}

/// As [`Engine::write`], but waits for a file descriptor if it needs one and the process has none left.
pub(super) fn write(
    engine: &mut Engine,
    shared: &Shared,
    work: &mut dyn FnMut(&mut Transaction) -> Result<(), Error>,
) -> Result<(), Error> {
    let mut waits = false;
    loop {
        match engine.write(work) {
            Err(error @ Error::NoDescriptor) if !waits => {
                tracing::error!(%error, "writes wait until a file can be opened");
                engine.close_sealed();
                waits = true;
            }
            Err(Error::NoDescriptor) => pause(shared)?,
            written => return written,
        }
    }
}

fn pause(shared: &Shared) -> Result<(), Error> {
    if shared.queue.is_closed() {
        return Err(Error::Closed);
    }
    std::thread::sleep(RETRY_INTERVAL);
    Ok(())
}
