//! The step from format 6, which release 0388e2d wrote.
//!
//! Its volumes stay as they are, so nothing is staged. The step converts each writer in memory, to see that it can be done.
//! After the commit point, the engine does the same on the disk when it starts.

use std::path::{Path, PathBuf};

use futures::FutureExt as _;

use super::{Job, Step};
use crate::backend::{METADATA_FILE, wal_bytes};
use crate::directory::{Directory as _, Files};
use crate::findings::Findings;
use crate::inspect::dry_start;
use crate::open::fitted_to_disk;
use crate::reserve::RESERVE_FILE;
use crate::{Config, OpenError};

const FORMAT: u32 = 6;

pub(super) const STEP: Step = Step {
    from: FORMAT,
    to: 7,
    build: |job| build(job).boxed(),
};

async fn build(job: Job) -> Result<(), OpenError> {
    let path = job.dir.clone();
    let checked = kelda_task::spawn_blocking(move || check(&job)).await;
    checked.map_err(|error| OpenError::Upgrade {
        path,
        found: FORMAT,
        detail: error.to_string(),
    })?
}

fn check(job: &Job) -> Result<(), OpenError> {
    let count = job.writers.check(&job.dir)?;
    let further = (1..count).map(|writer| job.writers.dir_of(&job.dir, writer));
    let dirs: Vec<PathBuf> = std::iter::once(job.dir.clone()).chain(further).collect();
    for dir in dirs {
        let config = Config {
            data_dir: Some(dir.clone()),
            ..fitted_to_disk(&job.config, &dir)
        };
        dry_start(&dir, &config, Findings::new(&config))?;
        check_room(&dir, &config, count as u64)?;
    }
    Ok(())
}

/// Each writer needs its log and the mirror of its metadata, and all may share one disk.
fn check_room(dir: &Path, config: &Config, writers: u64) -> Result<(), OpenError> {
    let path = dir.to_owned();
    let measured = Files::new(dir).and_then(|files| {
        let reserve = files.size(RESERVE_FILE).unwrap_or_default();
        Ok((files.size(METADATA_FILE)?, files.free_bytes()? + reserve))
    });
    let (metadata_bytes, free_bytes) = match measured {
        Ok(measured) => measured,
        Err(source) => return Err(OpenError::Io { path, source }),
    };
    // As much again is for the checkpoint of a node that was killed.
    let needed_bytes = 2 * (wal_bytes(config) + metadata_bytes) * writers;
    if needed_bytes <= free_bytes {
        return Ok(());
    }
    Err(OpenError::NoRoomToUpgrade {
        path,
        found: FORMAT,
        needed_bytes,
        free_bytes,
    })
}
