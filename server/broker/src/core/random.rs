//! Random numbers for ids and markers.

use crate::Error;

/// A number that nobody else has, and that is not 0.
pub fn random() -> Result<u64, Error> {
    let number = getrandom::u64().map_err(|error| Error::Internal {
        detail: format!("no random number: {error}"),
    });
    Ok(number?.max(1))
}
