//! Several writers in one node. Each has its own directory, queue and threads, and a group always has the same one (ADR 0029).

use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::backend::{METADATA_FILE, MIRROR_FILE};
use super::common::format_row;
use super::keys::COMMIT_SEQUENCES_KEY;
use super::marker::{marker_finding, read_marker, write_whole};
use super::open::{self, Checked, Opened};
use super::small_file::{self, Mirrored, damaged};
use super::types::Config;
use super::{Finding, OpenError};

/// Most writers of a node.
pub const WRITERS_MAX: usize = 32;
/// Name of the label in the directory of a writer.
pub(super) const LABEL_FILE: &str = "kelda.writer";
/// Its name while it is written.
pub(super) const LABEL_TEMPORARY: &str = "kelda.writer.new";
const FILES: Mirrored<Label> = Mirrored {
    name: LABEL_FILE,
    mirror: "kelda.mirror.writer",
    parse: Label::parse,
};

/// How many writers a node has, and where.
#[derive(Clone, Debug, Default)]
pub struct Writers {
    /// 1 to [`WRITERS_MAX`]. `None`: as many as the data directory was made with, or one for each directory.
    pub count: Option<usize>,
    /// Directories after [`Config::data_dir`]. The writers are dealt out to all of them in turn.
    pub more_dirs: Vec<PathBuf>,
}

/// Says whose a directory is. Without it, a disk that is missing or swapped would look like replicas that never voted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Label {
    /// Random, and the same for all writers of a node.
    storage: u64,
    writer: usize,
    writers: usize,
}

impl Writers {
    /// Checks that the labels of all directories fit together, and gives the number of writers. `dir` is the first. Writes
    /// nothing. Blocks.
    ///
    /// # Errors
    /// Says which directory is missing or foreign.
    pub fn check(&self, dir: &Path) -> Result<usize, OpenError> {
        let (first, dirs) = (Label::read(dir)?, 1 + self.more_dirs.len());
        let count = self.count.or(first.map(|it| it.writers)).unwrap_or(dirs);
        let path = dir.to_owned();
        let Some(first) = first else {
            // The first label is written before all others.
            for writer in 1..WRITERS_MAX {
                for dir in [dir.join(name(writer)), self.dir_of(dir, writer)] {
                    if Label::read(&dir)?.is_some() {
                        return Err(OpenError::WriterMissing { path });
                    }
                }
            }
            return Ok(count);
        };
        if first.writer != 0 {
            return Err(OpenError::ForeignWriter { path });
        }
        // The label of an earlier release has no checksum.
        let beyond = Label::read(&self.dir_of(dir, first.writers)).unwrap_or_default();
        if let Some(other) = beyond.filter(|it| it.storage == first.storage) {
            return Err(first.miscounts(dir, other.writers));
        }
        if first.writers != count || dirs > count {
            let found = first.writers;
            return Err(OpenError::WriterCount { path, found });
        }
        let is_used = read_marker(dir)?.is_some();
        for writer in 1..count {
            let path = self.dir_of(dir, writer);
            match Label::read(&path)? {
                Some(found) if found != (Label { writer, ..first }) => {
                    return Err(OpenError::ForeignWriter { path });
                }
                None if is_used => return Err(OpenError::WriterMissing { path }),
                _ => {}
            }
        }
        Ok(count)
    }

    /// The damage to the marker and the labels that a start repairs. `dir` is the first directory. Blocks.
    pub fn findings(&self, dir: &Path) -> Vec<Finding> {
        let further = (1..WRITERS_MAX).map(|writer| FILES.finding(&self.dir_of(dir, writer)));
        let first = [marker_finding(dir), FILES.finding(dir)];
        first.into_iter().chain(further).flatten().collect()
    }

    /// Whether any of the data directories has the directory of this writer.
    pub(super) fn has_anywhere(&self, first: &Path, writer: usize) -> bool {
        let has = |dir: &Path| dir.join(name(writer)).is_dir();
        has(first) || self.more_dirs.iter().any(|dir| has(dir))
    }

    /// The directory of a writer other than the first.
    pub(super) fn dir_of(&self, first: &Path, writer: usize) -> PathBuf {
        let more = (writer % (1 + self.more_dirs.len())).checked_sub(1);
        let dir = more.map_or(first, |more| &self.more_dirs[more]);
        dir.join(name(writer))
    }
}

fn name(writer: usize) -> String {
    format!("writer-{writer}")
}

/// Opens or creates the files of all writers, and gives each its share of the memory.
pub(super) fn open(config: Config, writers: &Writers) -> Result<Vec<(Config, Opened)>, OpenError> {
    // A start that one writer refuses must not have changed the files of another.
    let all = check_all(config, writers)?;
    check_commit_sequences(&all)?;
    let open = |(config, checked): (Config, Checked)| {
        let opened = checked.open()?;
        if let Some(dir) = &config.data_dir
            && let Some(label) = Label::read(dir)?
        {
            FILES.repair(dir, &label);
        }
        Ok((config, opened))
    };
    all.into_iter().map(open).collect()
}

fn check_all(mut config: Config, writers: &Writers) -> Result<Vec<(Config, Checked)>, OpenError> {
    let (dir, config) = (config.data_dir.take(), &config);
    let Some(dir) = &dir else {
        let count = writers.count.unwrap_or(1);
        return (0..count).map(|_| check_one(config, count, None)).collect();
    };
    let first = check_one(config, writers.check(dir)?, Some(dir.clone()))?;
    // Again, now that nobody else can write a label.
    let count = writers.check(dir)?;
    let is_new = first.1.start.commit_sequence() == 0 && read_marker(dir)?.is_none();
    let label = match Label::read(dir)? {
        Some(label) => label,
        None if is_new => Label::first(dir, count)?,
        None => return Err(OpenError::WriterMissing { path: dir.clone() }),
    };
    // The row has a number for each writer. A damaged one only costs this check.
    if let Ok(Some(row)) = format_row(first.1.start.view(), COMMIT_SEQUENCES_KEY)
        && row.len() != count * size_of::<u64>()
    {
        return Err(label.miscounts(dir, row.len() / size_of::<u64>()));
    }
    let mut all = vec![first];
    for writer in 1..count {
        let dir = writers.dir_of(dir, writer);
        all.push(check_further(
            config,
            Label { writer, ..label },
            dir,
            is_new,
        )?);
    }
    Ok(all)
}

/// Refuses a directory that was put back to an older state while the others were not. The node's commit sequence number
/// would not always show that, since it is the sum over all writers.
fn check_commit_sequences(all: &[(Config, Checked)]) -> Result<(), OpenError> {
    for (_, observer) in all {
        // A damaged row only costs this check.
        let commit_sequences =
            format_row(observer.start.view(), COMMIT_SEQUENCES_KEY).unwrap_or_default();
        let commit_sequences = commit_sequences.unwrap_or_default();
        for ((config, checked), commit_sequence) in all.iter().zip(commit_sequences.as_chunks().0) {
            if checked.start.commit_sequence() < u64::from_be_bytes(*commit_sequence) {
                let path = config.data_dir.clone().unwrap_or_default();
                return Err(OpenError::WriterBehind { path });
            }
        }
    }
    Ok(())
}

fn check_further(
    config: &Config,
    label: Label,
    dir: PathBuf,
    is_new: bool,
) -> Result<(Config, Checked), OpenError> {
    if Label::read(&dir)?.is_some()
        && [METADATA_FILE, MIRROR_FILE]
            .iter()
            .any(|name| dir.join(name).exists())
    {
        return check_one(config, label.writers, Some(dir));
    }
    if !is_new {
        return Err(OpenError::WriterMissing { path: dir });
    }
    let checked = check_one(config, label.writers, Some(dir.clone()))?;
    if checked.1.start.commit_sequence() > 0 {
        return Err(OpenError::ForeignWriter { path: dir });
    }
    label.write(&dir).map(|()| checked)
}

fn check_one(
    config: &Config,
    count: usize,
    data_dir: Option<PathBuf>,
) -> Result<(Config, Checked), OpenError> {
    let config = Config {
        data_dir,
        tail_bytes: config.tail_bytes / count,
        cache_bytes: config.cache_bytes / count,
        ..*config
    };
    open::check(&config).map(|checked| (config, checked))
}

impl Label {
    fn first(dir: &Path, writers: usize) -> Result<Self, OpenError> {
        let storage = getrandom::u64().map_err(|error| OpenError::Io {
            path: dir.join(LABEL_FILE),
            source: io::Error::other(error.to_string()),
        })?;
        let label = Self {
            storage,
            writer: 0,
            writers,
        };
        label.write(dir).map(|()| label)
    }

    fn read(dir: &Path) -> Result<Option<Self>, OpenError> {
        FILES.read(dir)
    }

    fn parse(path: &Path, text: &[u8]) -> Result<Self, OpenError> {
        let (label, _) = small_file::decode::<Self>(path, text)?;
        match (1..=WRITERS_MAX).contains(&label.writers) {
            true => Ok(label),
            false => Err(damaged(path, "it does not name a writer")),
        }
    }

    fn miscounts(self, dir: &Path, writers: usize) -> OpenError {
        let detail = format!(
            "its number of writers is {}, but the other files say {writers}",
            self.writers
        );
        damaged(&dir.join(LABEL_FILE), &detail)
    }

    fn write(self, dir: &Path) -> Result<(), OpenError> {
        let text = small_file::encode(&self, true);
        let written = text.and_then(|text| write_whole(dir, LABEL_FILE, LABEL_TEMPORARY, &text));
        written.map_err(|source| OpenError::Io {
            path: dir.join(LABEL_FILE),
            source,
        })
    }
}
