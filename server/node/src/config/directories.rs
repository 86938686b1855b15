//! Which directories `--data-dir` means.
//!
//! Earlier releases took its text literally, so a node's data may be in `data\r`, in `./~/kelda`, or in one directory
//! `f,g`. The clean name would found a new, empty cluster beside it. So the directories that have data win.

use std::{
    env,
    ffi::{OsStr, OsString},
    fs,
    os::unix::ffi::OsStrExt as _,
    path::{self, Path, PathBuf},
};

use super::{path::directory, text::list};
use crate::storage::{WRITERS_MAX, read_marker};

/// The value of `--data-dir`, from the source that wins.
#[derive(Debug, Default)]
pub(super) struct DataDir {
    /// As it was typed.
    pub(super) typed: OsString,
    /// As earlier releases saw it. They took a blank value for a name, and overlooked a variable behind a byte order mark.
    pub(super) literal: OsString,
}

impl DataDir {
    /// The directories of the node. Blocks.
    pub(super) fn resolve(&self, warnings: &mut Vec<String>) -> Result<Vec<PathBuf>, String> {
        let meant = self.meant();
        let clean = meant.as_deref().unwrap_or_default();
        let mut readings = vec![split(&self.literal), vec![PathBuf::from(&self.literal)]];
        readings.dedup();
        readings.retain(|reading| has_data_beside(reading, clean));
        match readings.as_slice() {
            [] => clean
                .first()
                .and_then(|it| overlooked(it))
                .map_or(meant, Err),
            [literal] if !has_data_beside(clean, literal) => {
                let instead = match &meant {
                    Ok(clean) if clean.len() == literal.len() => {
                        format!("move the data to {}", shown(clean))
                    }
                    // The number of a node's directories cannot change.
                    _ => "give the directory a plain name, also in --data-dir".to_owned(),
                };
                warnings.push(format!(
                    "--data-dir: the node uses {}, since an earlier release put its data there; to end this warning, stop the node and {instead}",
                    shown(literal)
                ));
                Ok(literal.clone())
            }
            [first, others @ ..] => Err(format!(
                "both {} and {} hold the data of a node: move away the one that is not wanted",
                shown(first),
                shown(others.first().map_or(clean, Vec::as_slice))
            )),
        }
    }

    fn meant(&self) -> Result<Vec<PathBuf>, String> {
        if let Some(text) = self.typed.to_str() {
            return list(text).into_iter().map(directory).collect();
        }
        let names = self.typed.as_bytes().split(|byte| *byte == b',');
        let names = names.map(<[u8]>::trim_ascii).filter(|it| !it.is_empty());
        Ok(names.map(|name| OsStr::from_bytes(name).into()).collect())
    }
}

/// The name by which two paths of one directory are equal.
pub(super) fn identity(directory: &Path) -> PathBuf {
    // A directory that does not exist yet has no canonical name.
    let place = fs::canonicalize(directory).or_else(|_| path::absolute(directory));
    place.unwrap_or_else(|_| directory.to_owned())
}

fn split(text: &OsStr) -> Vec<PathBuf> {
    let names = text.as_bytes().split(|byte| *byte == b',');
    names.map(|name| OsStr::from_bytes(name).into()).collect()
}

/// Whether one of `directories` has data and is none of `others`.
fn has_data_beside(directories: &[PathBuf], others: &[PathBuf]) -> bool {
    let is_other = |directory: &Path| others.iter().any(|it| identity(it) == identity(directory));
    // No release took an empty name.
    directories.iter().all(|it| !it.as_os_str().is_empty())
        && directories.iter().any(|it| has_data(it) && !is_other(it))
}

/// Whether a node, or the first node of `kelda dev --nodes`, has used the directory as its first disk or a further one.
fn has_data(directory: &Path) -> bool {
    let is_used = |directory: &Path| {
        let has_writer = |writer| directory.join(format!("writer-{writer}")).is_dir();
        // A marker that this release cannot read stands for data too.
        directory.is_dir()
            && (!matches!(read_marker(directory), Ok(None)) || (1..WRITERS_MAX).any(has_writer))
    };
    is_used(directory) || is_used(&directory.join("node1"))
}

/// Stops the user who has corrected the setting, but has not moved the data.
fn overlooked(directory: &Path) -> Option<String> {
    let between = |(before, after): (&str, &str)| {
        let name = [before.as_ref(), directory.as_os_str(), after.as_ref()];
        PathBuf::from(name.join(OsStr::new("")))
    };
    let twins = [("", "\r"), ("", " "), ("\"", "\""), ("'", "'")].map(between);
    let below_home = env::home_dir()
        .and_then(|home| Some(Path::new("~").join(directory.strip_prefix(home).ok()?)));
    let twin = twins
        .into_iter()
        .chain(below_home)
        .find(|it| has_data(it))?;
    (!has_data(directory)).then(|| {
        format!("{directory:?} is new, but {twin:?} holds the data of a node: give that directory this name, or move it away to start anew")
    })
}

/// With quotes and escapes, since the names may differ only in invisible characters.
fn shown(directories: &[PathBuf]) -> String {
    Vec::from_iter(directories.iter().map(|it| format!("{it:?}"))).join(", ")
}
