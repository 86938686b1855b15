//! The directories that commands write.

use std::path::PathBuf;

use kelda_server::config::{path, text::clean};

/// Reads the name as a node reads its `--data-dir`, so that both mean the same place.
pub(crate) fn directory(typed: &str) -> Result<PathBuf, String> {
    match clean(typed) {
        "" => Err("name a directory".to_owned()),
        text => path::directory(text),
    }
}
