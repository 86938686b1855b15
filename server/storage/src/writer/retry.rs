//! Retries writes while the process lacks file descriptors. A failed write would end it, and so would every start after it.

use crate::reserve::RETRY_INTERVAL;
use crate::{Error, handle::Shared};

/// Repeats `write` until it has the file descriptor that it needs.
///
/// # Errors
/// [`Error::Closed`] if storage was closed meanwhile.
pub(super) fn write(
    shared: &Shared,
    mut write: impl FnMut() -> Result<(), Error>,
) -> Result<(), Error> {
    let mut waits = false;
    loop {
        match write() {
            Err(error @ Error::NoDescriptor) if !waits => {
                tracing::error!(%error, "writes wait until a file can be opened");
                shared.backend.close_sealed();
                waits = true;
            }
            Err(Error::NoDescriptor) if shared.queue.is_closed() => return Err(Error::Closed),
            Err(Error::NoDescriptor) => std::thread::sleep(RETRY_INTERVAL),
            written => return written,
        }
    }
}
