//! Verifies the metadata database and its mirror at a start, and chooses the newer sound one. Writes nothing.

use std::cmp::Ordering;
use std::ops::ControlFlow;

use super::format_6::{self, Format6};
use super::metadata::{Ledger, METADATA_FILE, MIRROR_CACHE_BYTES, MIRROR_FILE, Metadata, Mirror};
use crate::backend::census::Census;
use crate::backend::redb::{Database, Databases, Verify};
use crate::backend::{Order, Read as _, get};
use crate::directory::Overlay;
use crate::findings::{Findings, Problem};
use crate::keys::{CENSUS_KEY, FORMAT_KEY, KEYS_END, LEDGER_KEY, Table};
use crate::marker::check_format;
use crate::{Config, Error, OpenError, rows};

/// Metadata that can be used.
pub(super) struct Chosen {
    pub(super) metadata: Metadata,
    /// What redb wrote when it opened the files.
    pub(super) overlays: Vec<Overlay>,
    pub(super) format_6: Option<Format6>,
}

/// The outer error refuses the start. The inner one says why a file is of no use.
type Tried = Result<Result<Chosen, Error>, OpenError>;

pub(super) fn choose(databases: &Databases, config: &Config, findings: &mut Findings) -> Tried {
    let cache_bytes = config.cache_bytes / 4;
    let first = open(
        databases,
        (METADATA_FILE, cache_bytes),
        Verify::Always,
        findings,
    )?;
    let mirror_cache = if first.is_ok() {
        MIRROR_CACHE_BYTES
    } else {
        cache_bytes
    };
    let second = match &first {
        // A mirror beside it is left from before the directory was put back.
        Ok(Chosen {
            format_6: Some(_), ..
        }) => return Ok(first),
        _ => open(
            databases,
            (MIRROR_FILE, mirror_cache),
            Verify::Always,
            findings,
        )?,
    };
    let (mut chosen, stale, error) = match (first, second) {
        (Ok(first), Ok(second)) => return pair(first, second, findings).map(Ok),
        (Ok(first), Err(error)) => (first, MIRROR_FILE, error),
        (Err(error), Ok(second)) => (second, METADATA_FILE, error),
        // Seals and the census still keep damaged rows from being used.
        (Err(error @ Error::Damaged(_)), Err(_)) => {
            let unverified = open(
                databases,
                (METADATA_FILE, cache_bytes),
                Verify::AfterCrash,
                findings,
            )?;
            let Ok(mut chosen) = unverified else {
                return Ok(Err(error));
            };
            let detail = format!("it has no sound mirror, so rows may be lost; {error}");
            findings.note(METADATA_FILE, Problem::Repairable(detail))?;
            // The mirror may have the only sound copy of a row.
            if chosen.format_6.is_none() && databases.size(MIRROR_FILE) > 0 {
                chosen.metadata.mirror = Mirror::Failed;
            }
            return Ok(Ok(chosen));
        }
        // Only `--allow-damaged-storage` and an inspection get this far without either file.
        (Err(_), Err(_)) if [METADATA_FILE, MIRROR_FILE].map(|it| databases.size(it)) == [0, 0] => {
            return Ok(Err(Error::damaged("it and its mirror are missing")));
        }
        (Err(error), Err(_)) => return Ok(Err(error)),
    };
    if let Error::Damaged(detail) = error {
        findings.note(
            stale,
            Problem::Repairable(format!("the other copy is sound; {detail}")),
        )?;
    }
    chosen.metadata.mirror = Mirror::Stale(stale);
    Ok(Ok(chosen))
}

fn pair(
    mut first: Chosen,
    mut second: Chosen,
    findings: &mut Findings,
) -> Result<Chosen, OpenError> {
    let [one, other] = [&first, &second].map(|it| it.metadata.ledger);
    if one.identity != other.identity {
        let detail = format!(
            "it and {MIRROR_FILE} belong to different storages; put the right file back, or move the foreign one out of the directory first"
        );
        return Err(findings.refusal(METADATA_FILE, Error::damaged(&detail)));
    }
    // The generations differ after a crash between their commits.
    let ranks = [&first, &second].map(|it| (it.metadata.ledger.generation, has_sound_rows(it)));
    let (mut chosen, stale) = match ranks[0].cmp(&ranks[1]) {
        Ordering::Less => (second, METADATA_FILE),
        Ordering::Greater => (first, MIRROR_FILE),
        Ordering::Equal => {
            first.metadata.mirror = second.metadata.into_mirror();
            first.overlays.append(&mut second.overlays);
            return Ok(first);
        }
    };
    if one.generation == other.generation {
        let detail = "the other copy is sound; a row fails its checksum".to_owned();
        findings.note(stale, Problem::Repairable(detail))?;
    }
    chosen.metadata.mirror = Mirror::Stale(stale);
    Ok(chosen)
}

/// redb's verification misses a page that rotted before a checkpoint copied it.
fn has_sound_rows(chosen: &Chosen) -> bool {
    let snapshot = chosen.metadata.snapshot();
    [
        Table::State,
        Table::Meta,
        Table::Extents,
        Table::Format,
        Table::Volumes,
    ]
    .into_iter()
    .all(|table| {
        let mut is_sound = true;
        let scanned = snapshot.scan(
            table,
            &[],
            &KEYS_END,
            Order::Ascending,
            &mut |key, value| {
                is_sound &= [FORMAT_KEY, CENSUS_KEY].contains(&key)
                    || rows::unseal(table, key, value).is_some();
                ControlFlow::Continue(())
            },
        );
        scanned.is_ok() && is_sound
    })
}

fn open(
    databases: &Databases,
    (name, cache_bytes): (&str, usize),
    verify: Verify,
    findings: &mut Findings,
) -> Tried {
    let unusable = |findings: &mut Findings, error: std::io::Error| {
        let cause = Error::unopened(name, &error);
        // Nothing is lost with the mirror, and a directory lacks it right after an upgrade.
        if name != MIRROR_FILE || error.kind() != std::io::ErrorKind::NotFound {
            findings.note_error(name, error)?;
        }
        Ok(Err(cause))
    };
    let overlay = match databases.directory.open(name).and_then(Overlay::new) {
        Ok(overlay) => overlay,
        Err(error) => return unusable(findings, error),
    };
    let opened = databases.open_existing(&overlay, cache_bytes, verify);
    let opened = match opened.and_then(|database| Ok((version(&database)?, database))) {
        Ok((None, _)) => {
            return Err(OpenError::NotADatabase {
                path: findings.path(name),
            });
        }
        Ok((Some(format_6::FORMAT), database)) => {
            format_6::resume(database).map(|(it, old)| (it, Some(old)))
        }
        Ok((Some(version), database)) => {
            // Before anything whose meaning depends on it.
            check_format(version, &findings.path(name))?;
            resume(database).map(|metadata| (metadata, None))
        }
        Err(error) => Err(error),
    };
    if let Some(error) = overlay.take_read_error() {
        return unusable(findings, error);
    }
    Ok(opened.map(|(metadata, format_6)| Chosen {
        metadata,
        overlays: vec![overlay],
        format_6,
    }))
}

/// `None` for the database of another program.
fn version(database: &Database) -> Result<Option<u32>, Error> {
    let snapshot = database.snapshot()?;
    let tables = snapshot.tables()?;
    if tables.is_empty() {
        return Err(Error::damaged("it is empty"));
    }
    if !Table::METADATA
        .iter()
        .any(|table| tables.iter().any(|name| name == table.name()))
    {
        return Ok(None);
    }
    let version = get(&*snapshot, Table::Format, FORMAT_KEY)?.and_then(|row| row.try_into().ok());
    let version = version.ok_or_else(|| Error::damaged("its format version is missing"))?;
    Ok(Some(u32::from_be_bytes(version)))
}

/// Takes up a database of our format, if the rows that all groups share are whole.
fn resume(database: Database) -> Result<Metadata, Error> {
    let snapshot = database.snapshot()?;
    let census = Census::take(&*snapshot, &[Table::Meta])?;
    census.check(get(&*snapshot, Table::Format, CENSUS_KEY)?.as_deref())?;
    let ledger = get(&*snapshot, Table::Format, LEDGER_KEY)?.and_then(|row| Ledger::decode(&row));
    let ledger = ledger.ok_or_else(|| Error::damaged("its last checkpoint is not known"))?;
    Metadata::new(database, ledger, census)
}
