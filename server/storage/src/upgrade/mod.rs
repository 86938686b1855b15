//! Upgrades a data directory of an older release, one step for each change of the format (ADR 0032).
//!
//! A step builds and verifies the new files in a staging directory, and only reads the old ones. Then the marker gets the new
//! version: that is the commit point. Last, the staged files replace the old ones. So a start after a crash either builds
//! anew, or finishes the moves.

mod format_2;
mod format_6;
mod progress;

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Instant;

use futures::future::BoxFuture;

use super::backend::METADATA_FILE;
use super::marker::{read_marker, write_marker};
use super::open::{LOCK_FILE, lock};
use super::{Config, Marker, OpenError, Writers};

/// Converts one format to a later one.
struct Step {
    from: u32,
    to: u32,
    /// Writes the files that format `to` replaces into the staging directory, durably, and verifies them. Changes nothing else.
    build: fn(Job) -> BoxFuture<'static, Result<(), OpenError>>,
}

/// A new format adds its step here.
const STEPS: [Step; 2] = [format_2::STEP, format_6::STEP];

/// What a step works on.
struct Job {
    dir: PathBuf,
    staging: PathBuf,
    config: Config,
    writers: Writers,
}

/// Whether a step leads on from this format.
pub(super) fn is_upgradable(format: u32) -> bool {
    STEPS.iter().any(|step| step.from == format)
}

/// Brings the data directory to [`FORMAT_VERSION`](super::FORMAT_VERSION), and logs its progress. Changes nothing in a
/// directory that has this format, or no data. It may be cancelled, or killed, at any moment.
///
/// # Errors
/// If the disk lacks room, the old data are damaged, or another process uses the directory. The old data are then unchanged.
pub async fn upgrade(config: &Config, writers: &Writers) -> Result<(), OpenError> {
    let Some(dir) = &config.data_dir else {
        return Ok(());
    };
    let Some(marker) = read_marker(dir)? else {
        return format_2::discard_if_unused(dir);
    };
    let format = marker.format_version;
    if !is_upgradable(format) && !staging_dir(dir, format).exists() {
        return Ok(());
    }
    let _lock = lock(dir)?;
    // Read again, now that no other process can upgrade.
    while let Some(marker) = read_marker(dir)? {
        let staged = staging_dir(dir, marker.format_version);
        move_into_place(&staged, dir).map_err(|source| OpenError::Io {
            path: staged,
            source,
        })?;
        let Some(step) = STEPS.iter().find(|step| step.from == marker.format_version) else {
            break;
        };
        let job = Job {
            dir: dir.clone(),
            staging: staging_dir(dir, step.to),
            config: config.clone(),
            writers: writers.clone(),
        };
        run(step, job, marker).await?;
    }
    Ok(())
}

fn staging_dir(dir: &Path, format: u32) -> PathBuf {
    dir.join(format!("format-{format}.new"))
}

/// Runs a step up to its commit point.
async fn run(step: &Step, job: Job, marker: Marker) -> Result<(), OpenError> {
    let (dir, staging) = (job.dir.clone(), job.staging.clone());
    let (directory, began) = (dir.display(), Instant::now());
    tracing::info!(%directory, from = step.from, to = step.to, "upgrading the storage format; the node serves when that is done");
    remove_dir(&staging)?;
    let mut unfinished = Unfinished(Some(&staging));
    let built = (step.build)(job).await;
    unfinished.0 = None;
    if let Err(error) = built {
        // The first error is the one to report, and the next start removes what stays.
        let _ = remove_dir(&staging);
        return Err(error);
    }
    let marker = Marker {
        format_version: step.to,
        ..marker
    };
    write_marker(&dir, &marker)?;
    let seconds = began.elapsed().as_secs();
    tracing::info!(%directory, format = step.to, seconds, "upgraded the storage format");
    Ok(())
}

/// Tells the operator about the staging directory if a step is cancelled. Its writer may still run, so it cannot be removed here.
struct Unfinished<'a>(Option<&'a Path>);

impl Drop for Unfinished<'_> {
    fn drop(&mut self) {
        if let Some(staging) = self.0 {
            let staging = staging.display();
            tracing::warn!(%staging, "the upgrade was interrupted, and the old data are unchanged: the next start begins it again; otherwise delete this directory");
        }
    }
}

fn remove_dir(path: &Path) -> Result<(), OpenError> {
    match fs::remove_dir_all(path) {
        Err(source) if source.kind() != io::ErrorKind::NotFound => Err(OpenError::Io {
            path: path.to_owned(),
            source,
        }),
        _ => Ok(()),
    }
}

/// Moves what is left of the staged files over the old ones, and removes the staging directory.
fn move_into_place(staging: &Path, dir: &Path) -> io::Result<()> {
    if !staging.try_exists()? {
        return Ok(());
    }
    let names = fs::read_dir(staging)?.map(|file| file.map(|file| file.file_name()));
    let names: Vec<_> = names.collect::<io::Result<_>>()?;
    // The metadata database goes last: a program that opened it before its volumes are there would take them for lost.
    let (last, first): (Vec<_>, Vec<_>) = names
        .into_iter()
        .filter(|name| name != LOCK_FILE)
        .partition(|name| name == METADATA_FILE);
    for names in [first, last] {
        for name in names {
            fs::rename(staging.join(&name), dir.join(&name))?;
        }
        File::open(dir)?.sync_all()?;
    }
    fs::remove_dir_all(staging)?;
    File::open(dir)?.sync_all()
}

#[cfg(test)]
mod tests;
