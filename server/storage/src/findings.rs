//! What a start finds wrong with the files, and which of that stops it.

use std::io;
use std::path::PathBuf;

use super::{Config, Error, OpenError};

/// Something that is wrong with a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The file.
    pub path: PathBuf,
    /// What is wrong.
    pub problem: Problem,
}

/// What is wrong with a file. Its text continues a sentence that begins with the path.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    /// It is not there.
    #[error("is missing")]
    Missing,
    /// The disk gave this error.
    #[error("cannot be read ({0})")]
    Unreadable(String),
    /// It is not the file that this storage wrote under that name.
    #[error("belongs to another storage, or had another name")]
    Foreign,
    /// A node gets around this damage by itself.
    #[error("is damaged, and a node gets around that ({0})")]
    Repairable(String),
    /// So many transactions were durable, and cannot be read.
    #[error("has lost at least {0} of its transactions")]
    LostTransactions(u64),
    /// The commit marker is lost after a crash, and the last transactions may be too.
    #[error(
        "is missing or damaged and has no sound mirror, so nothing shows whether the write-ahead log has lost its last commits"
    )]
    UnknownEnd,
    /// Neither copy of the metadata database can be used.
    #[error("is damaged, and has no sound mirror")]
    NoMetadata,
}

/// How much damage a start puts up with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Tolerance {
    /// Only what a node gets around.
    Repairable,
    /// Also files that it cannot use, as long as it knows all that it has promised.
    LostFiles,
    /// Everything: the storage is only read.
    Inspection,
}

/// Collects the findings of one start.
pub(super) struct Findings {
    dir: PathBuf,
    pub(super) tolerance: Tolerance,
    pub(super) found: Vec<Finding>,
}

impl Findings {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            dir: config.data_dir.clone().unwrap_or_default(),
            tolerance: match config.allows_damage {
                true => Tolerance::LostFiles,
                false => Tolerance::Repairable,
            },
            found: Vec::new(),
        }
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }

    /// Notes a problem of a file, or refuses the start for it.
    pub(super) fn note(&mut self, name: &str, problem: Problem) -> Result<(), OpenError> {
        let path = self.path(name);
        match problem {
            _ if self.tolerance == Tolerance::Inspection => {}
            Problem::LostTransactions(_) | Problem::NoMetadata => {
                let detail = format!("it {problem}");
                return Err(OpenError::Corrupt { path, detail });
            }
            Problem::Missing | Problem::Unreadable(_) | Problem::Foreign | Problem::UnknownEnd
                if self.tolerance == Tolerance::Repairable =>
            {
                return Err(OpenError::Unusable { path, problem });
            }
            _ => {}
        }
        self.found.push(Finding { path, problem });
        Ok(())
    }

    /// The same for an error of the system. One that says nothing about the file, such as a lack of permissions, always
    /// refuses.
    pub(super) fn note_error(&mut self, name: &str, error: io::Error) -> Result<(), OpenError> {
        if error.kind() == io::ErrorKind::NotFound {
            return self.note(name, Problem::Missing);
        }
        let text = error.to_string();
        match Error::unreadable(error) {
            error if error.is_corrupt() => self.note(name, Problem::Unreadable(text)),
            error => Err(self.refusal(name, error)),
        }
    }

    /// What to say about a file that failed with this error.
    pub(super) fn refusal(&self, name: &str, error: Error) -> OpenError {
        let path = self.path(name);
        match error {
            Error::Unavailable(source) if source.kind() == io::ErrorKind::ResourceBusy => {
                OpenError::InUse { path }
            }
            Error::Read(source) | Error::Failed(source) | Error::Unavailable(source) => {
                OpenError::Io {
                    path,
                    source: io::Error::new(source.kind(), source.to_string()),
                }
            }
            Error::NoDescriptor => OpenError::Io {
                path,
                source: io::Error::other(error),
            },
            Error::Damaged(detail) => OpenError::Corrupt {
                path,
                detail: detail.to_string(),
            },
            other => OpenError::Corrupt {
                path,
                detail: other.to_string(),
            },
        }
    }
}
