//! Makes a start read what the disk has, and not what the last process left in the page cache.
//!
//! Linux marks the pages of a failed sync as clean: reads still see them, and no later sync writes them. A killed process may
//! leave dirty pages. So the start syncs each file that may have either kind, and then drops it from the cache.

use crate::directory::Directory;
use crate::findings::{Findings, Tolerance};
use crate::{Error, OpenError};

/// To be called before the first read of a file. It changes no content.
pub(super) fn reload(
    directory: &dyn Directory,
    name: &str,
    findings: &Findings,
) -> Result<(), OpenError> {
    // An inspection promises nothing, and the cache may have the only copy of a page.
    if findings.tolerance == Tolerance::Inspection {
        return Ok(());
    }
    // The reader of the file reports why it cannot be opened.
    if let Ok(file) = directory.open_read_only(name) {
        let synced = file.sync_data();
        synced.map_err(|error| findings.refusal(name, Error::failed(error)))?;
    }
    directory.evict(name);
    Ok(())
}
