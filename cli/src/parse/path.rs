//! The directories and files that commands write.

use std::path::{Path, PathBuf};

use clap::builder::{PathBufValueParser, TypedValueParser};
use kelda_server::config::{path, text::clean};

/// Reads the name as a node reads its `--data-dir`, so that both mean the same place.
pub(crate) fn directory(typed: &str) -> Result<PathBuf, String> {
    match clean(typed) {
        "" => Err("name a directory".to_owned()),
        text => path::directory(text),
    }
}

/// Reads the name of a file whose missing directories a command creates. Their names must be meant.
pub(crate) fn new_file() -> impl TypedValueParser<Value = PathBuf> {
    PathBufValueParser::new().try_map(|file| {
        let missing = file.parent().filter(|it| !it.is_dir());
        match missing.and_then(Path::to_str) {
            Some(name) => path::directory(name).map(|_| file.clone()),
            None => Ok(file),
        }
    })
}
