//! The commit marker: a file that records how many transactions were durable at least.
//!
//! A last frame that has lost several blocks looks like a torn one, and a log that was zeroed like an empty one. So each
//! commit writes its sequence number here afterwards, without a sync. The number survives a killed process, and a power cut
//! unless it was written in the last half minute. The file is never ahead of the commits, and has a mirror. Without both, only
//! a stop in order vouches for the end of the log.

use std::io;

use super::METADATA_FILE;
use crate::directory::{Directory, File};
use crate::findings::{Findings, Problem};
use crate::keys::Table;
use crate::open::MAGIC;
use crate::reserve::is_out_of_space;
use crate::{Error, OpenError, rows};

/// Name of the file.
pub(crate) const COMMIT_MARKER_FILE: &str = "kelda.age";
const FILES: [&str; 2] = [COMMIT_MARKER_FILE, "kelda.mirror.age"];
/// A seal and two numbers.
const BYTES: usize = 20;
/// redb has this flag in the byte behind its magic number while the database is open.
const RECOVERY_REQUIRED: u8 = 2;

/// How far a directory has come.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Reached {
    pub(super) commit_sequence: u64,
    /// Of the metadata database: an older copy of it must not pass for a damaged log.
    pub(super) generation: u64,
}

impl Reached {
    fn read(file: &File) -> Option<Self> {
        let mut bytes = [0; BYTES];
        file.read(0, &mut bytes).ok()?;
        let body = rows::unseal(Table::Format, COMMIT_MARKER_FILE.as_bytes(), &bytes)?;
        Some(Self {
            commit_sequence: u64::from_be_bytes(*body.first_chunk()?),
            generation: u64::from_be_bytes(*body.last_chunk()?),
        })
    }

    fn encode(self) -> Vec<u8> {
        let body = [self.commit_sequence, self.generation].map(u64::to_be_bytes);
        let body = body.as_flattened();
        let seal = rows::seal(Table::Format, COMMIT_MARKER_FILE.as_bytes(), body);
        [&seal, body].concat()
    }
}

pub(super) struct CommitMarker(Vec<File>);

impl CommitMarker {
    /// Opens or makes the files, with what a start has read from them. A start does this before it writes anything else, so
    /// that no crash leaves an open database without a sound marker.
    pub(super) fn open(directory: &dyn Directory, reached: Reached) -> Result<Self, Error> {
        let mut files = Vec::new();
        let [first, second] = FILES.map(|name| -> io::Result<()> {
            let file = directory.open(name).or_else(|error| match error.kind() {
                io::ErrorKind::NotFound => directory.create(name),
                _ => Err(error),
            })?;
            let written = file.write(0, &reached.encode());
            let synced = written.and_then(|()| file.sync_data());
            files.push(file);
            synced
        });
        match first.or(second) {
            Err(error) if !is_out_of_space(&error) => Err(Error::failed(error)),
            _ => Ok(Self(files)),
        }
    }

    /// The later of the two files; `None` if neither is sound.
    pub(super) fn read(
        directory: &dyn Directory,
        findings: &mut Findings,
    ) -> Result<Option<Reached>, OpenError> {
        let files = FILES.map(|name| directory.open_read_only(name).ok());
        let found = files.each_ref().map(|file| Reached::read(file.as_ref()?));
        let later = found.into_iter().flatten();
        let later = later.max_by_key(|it| (it.commit_sequence, it.generation));
        for ((name, file), found) in FILES.into_iter().zip(files).zip(found) {
            let is_written = file.is_some_and(|it| it.len().is_ok_and(|bytes| bytes > 0));
            if is_written && found.is_none() {
                findings.note(
                    name,
                    Problem::Repairable("it fails its checksum".to_owned()),
                )?;
            }
        }
        Ok(later)
    }

    /// Says so if nothing shows that the log ends with transaction `last`. That is 0 for an empty log.
    pub(super) fn check_end(
        directory: &dyn Directory,
        marked: Option<Reached>,
        last: u64,
        findings: &mut Findings,
    ) -> Result<(), OpenError> {
        match marked {
            None if last > 0 || !was_closed(directory) => {
                findings.note(COMMIT_MARKER_FILE, Problem::UnknownEnd)?;
            }
            // A kill leaves it one behind at most. A node must start after a power cut, so this cannot stop it.
            Some(marked) if marked.commit_sequence + 1 < last => {
                let file = findings.path(COMMIT_MARKER_FILE);
                tracing::warn!(file = %file.display(), "the commit marker is behind, as after a power cut: a damaged last commit of the write-ahead log would count as never acknowledged");
            }
            _ => {}
        }
        Ok(())
    }

    /// Notes what is durable.
    pub(super) fn note(&self, reached: Reached) {
        let bytes = reached.encode();
        for file in &self.0 {
            let _ = file.write(0, &bytes);
        }
    }
}

/// Whether the last process has closed the metadata database.
fn was_closed(directory: &dyn Directory) -> bool {
    let mut header = [0; MAGIC.len() + 1];
    let file = directory.open_read_only(METADATA_FILE);
    file.and_then(|file| file.read(0, &mut header)).is_ok()
        && header.starts_with(MAGIC)
        && header[MAGIC.len()] & RECOVERY_REQUIRED == 0
}
