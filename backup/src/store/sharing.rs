//! Keeps backups and tiers apart: whoever expires or deletes a location of the one must not hit the other.
//!
//! A search looks at a location, at all folders above it, and at the nearest ones below it. It skips folders that it may not read.

use std::{
    collections::VecDeque,
    fs,
    path::{self, Path},
};

use kelda_tier::names::{LABEL, MARKER_PREFIX};

use super::{Backend, Location, Store, bucket::Bucket, s3::Fault};
use crate::{
    Error,
    format::names::{self, GROUPS, LOCKS, MANIFESTS, SEGMENTS},
};

/// Each costs a request.
const FOLDERS_MAX: usize = 32;
/// As in one listing of a bucket.
const ENTRIES_MAX: usize = 1000;

/// What a search looks for. In its lists of entries, the name of a folder ends with a slash.
#[derive(Clone, Copy)]
pub(super) enum Content {
    Backups,
    Tier,
}

impl Content {
    /// The directory that has it. Blocks.
    pub(super) fn near_directory(self, root: &Path) -> Option<String> {
        let root = path::absolute(root).ok()?;
        let existing = root.ancestors().find_map(|it| it.canonicalize().ok())?;
        if let Some(found) = existing.ancestors().find(|it| self.is_in_directory(it)) {
            return Some(found.display().to_string());
        }
        let mut waiting = VecDeque::from([root]);
        for _ in 0..FOLDERS_MAX {
            let folder = waiting.pop_front()?;
            if self.is_in_directory(&folder) {
                return Some(folder.display().to_string());
            }
            waiting.extend(
                foreign_folders(entries(&folder))
                    .iter()
                    .map(|it| folder.join(it)),
            );
        }
        None
    }

    fn is_in_directory(self, folder: &Path) -> bool {
        match self {
            Self::Backups => has_manifest(&entries(&folder.join(MANIFESTS))),
            Self::Tier => folder.join(LABEL).is_file(),
        }
    }

    /// The prefix that has it.
    pub(super) async fn near_prefix(self, bucket: &Bucket) -> Result<Option<String>, Fault> {
        let mut above = String::new();
        for part in Vec::from_iter(bucket.prefix().split_inclusive('/')) {
            if self.is_at_prefix(bucket, &above).await? {
                return Ok(Some(above));
            }
            above.push_str(part);
        }
        let mut waiting = VecDeque::from([above]);
        for _ in 0..FOLDERS_MAX {
            let Some(folder) = waiting.pop_front() else {
                break;
            };
            let entries = Box::pin(bucket.entries(&folder, "")).await?;
            let may_have_it = entries.len() >= ENTRIES_MAX || entries.contains(&self.entry());
            if may_have_it && self.is_at_prefix(bucket, &folder).await? {
                return Ok(Some(folder));
            }
            waiting.extend(
                foreign_folders(entries)
                    .iter()
                    .map(|it| format!("{folder}{it}")),
            );
        }
        Ok(None)
    }

    async fn is_at_prefix(self, bucket: &Bucket, folder: &str) -> Result<bool, Fault> {
        let found = Box::pin(bucket.entries(folder, &self.entry())).await?;
        Ok(found.iter().any(|name| match self {
            Self::Backups => names::parse_manifest(name).is_some(),
            Self::Tier => name == LABEL,
        }))
    }

    fn entry(self) -> String {
        match self {
            Self::Backups => format!("{MANIFESTS}/"),
            Self::Tier => LABEL.to_owned(),
        }
    }
}

impl Store {
    /// Fails if the location overlaps that of a tier.
    pub(crate) async fn check_unshared(&self) -> Result<(), Error> {
        let (Backend::Bucket(bucket), Location::Bucket { service, name, .. }) =
            (&*self.backend, &*self.location)
        else {
            return check_directory(&self.location);
        };
        let found = Box::pin(Content::Tier.near_prefix(bucket)).await;
        let found = found.map_err(|fault| self.failed("list", "", &fault))?;
        refuse(found.map(|prefix| service.address(name, &prefix)))
    }
}

/// The same for a directory, which need not exist yet. Blocks.
pub(super) fn check_directory(location: &Location) -> Result<(), Error> {
    refuse(
        location
            .directory()
            .and_then(|it| Content::Tier.near_directory(it)),
    )
}

fn refuse(tier: Option<String>) -> Result<(), Error> {
    tier.map_or(Ok(()), |tier| Err(Error::SharedWithTier { tier }))
}

fn entries(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir(folder).into_iter().flatten().take(ENTRIES_MAX);
    Vec::from_iter(entries.flatten().map(|entry| {
        let is_folder = entry.file_type().is_ok_and(|it| it.is_dir());
        let slash = if is_folder { "/" } else { "" };
        format!("{}{slash}", entry.file_name().display())
    }))
}

fn has_manifest(files: &[String]) -> bool {
    files
        .iter()
        .any(|it| names::parse_manifest(&format!("{MANIFESTS}/{it}")).is_some())
}

/// Leaves out the many folders that Kelda itself makes.
fn foreign_folders(mut entries: Vec<String>) -> Vec<String> {
    let is_cluster = entries.iter().any(|it| it.starts_with(MARKER_PREFIX));
    entries.retain(|entry| {
        entry.strip_suffix('/').is_some_and(|name| {
            let is_topic = is_cluster && name.parse::<u64>().is_ok();
            !is_topic && ![MANIFESTS, SEGMENTS, GROUPS, LOCKS].contains(&name)
        })
    });
    entries
}
