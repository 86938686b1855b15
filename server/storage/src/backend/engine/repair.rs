//! Checks at a start that the volumes are there, and repairs those that a crash has left open. Writes nothing.

use std::collections::BTreeMap;
use std::io;

use super::METADATA_FILE;
use super::reload::reload;
use crate::backend::get;
use crate::backend::redb::{Databases, Verify};
use crate::backend::view::View;
use crate::backend::volumes::{Usage, VolumeId};
use crate::directory::Overlay;
use crate::findings::{Findings, Problem};
use crate::keys::{Table, WRITTEN_KEY};
use crate::{Error, OpenError};

/// A repair reads the upper levels of the trees several times.
const CACHE_BYTES: usize = 8 << 20;

#[derive(Default)]
pub(super) struct Checked {
    /// The volumes that are still to be sealed, with the writes that repair them.
    pub(super) unsealed: BTreeMap<VolumeId, Option<Overlay>>,
    /// Those that the start goes on without.
    pub(super) unusable: Vec<VolumeId>,
}

/// Checks all volumes but `skipped`.
pub(super) fn check_volumes(
    view: &View,
    databases: &Databases,
    skipped: Option<VolumeId>,
    findings: &mut Findings,
) -> Result<Checked, OpenError> {
    let mut checked = Checked::default();
    let volumes = Usage::of_all(view).map_err(|error| findings.refusal(METADATA_FILE, error))?;
    // One without extents may be half made or half deleted, and goes anyway.
    let needed = volumes
        .into_iter()
        .filter(|(id, usage)| usage.extents > 0 && Some(*id) != skipped);
    for (id, usage) in needed {
        if !usage.is_sealed() {
            reload(&*databases.directory, &id.file(), findings)?;
        }
        let mut repaired = None;
        let file = databases.directory.open_read_only(&id.file());
        let is_foreign = file.and_then(|file| view.sealed.is_foreign(id, &file));
        let is_foreign = is_foreign.and_then(|is_foreign| {
            if !is_foreign && !usage.is_sealed() {
                repaired = repair(view, databases, id, usage)?;
            }
            Ok(is_foreign)
        });
        if !usage.is_sealed() {
            checked.unsealed.insert(id, repaired);
        }
        match is_foreign {
            Ok(false) => continue,
            Ok(true) => findings.note(&id.file(), Problem::Foreign)?,
            Err(error) => findings.note_error(&id.file(), error)?,
        }
        checked.unusable.push(id);
    }
    Ok(checked)
}

/// redb repairs all of a file or nothing. So a damaged one stays as it is, and is read by its leaves.
fn repair(
    view: &View,
    databases: &Databases,
    id: VolumeId,
    usage: Usage,
) -> io::Result<Option<Overlay>> {
    let overlay = Overlay::new(databases.directory.open(&id.file())?)?;
    let opened = databases.open_existing(&overlay, CACHE_BYTES, Verify::AfterCrash);
    let repaired = opened.and_then(|database| {
        // A volume of format 6 may lack the row, and then has committed in two phases.
        let written = get(&*database.snapshot()?, Table::Format, WRITTEN_KEY).unwrap_or_default();
        let is_whole = match written.and_then(|row| row.try_into().ok()) {
            Some(written) => u64::from_be_bytes(written) >= usage.written,
            None => view.sealed.is_unlabelled(id),
        };
        match is_whole {
            true => database.close(),
            false => Err(Error::damaged("its last commit fails its checksum")),
        }
    });
    if let Some(error) = overlay.take_read_error() {
        return Err(error);
    }
    let repaired = repaired.inspect_err(|error| view.sealed.note_damage(id, error));
    Ok(repaired.ok().map(|()| overlay))
}
