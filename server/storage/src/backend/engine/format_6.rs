//! Converts the files of format 6, with one checkpoint. A crash before its commit leaves them in that format.
//!
//! | only there | meaning |
//! |---|---|
//! | table `journal` of the active volume | under each commit sequence number, sealed: the body of a frame. The chunks are in that volume |
//! | table `dirty` | the places that have written to the active volume. The census counts them |
//! | row `ledger` | commit sequence number, generation, newest volume, active volume, cold volume |

use super::checkpoint::log_rows;
use super::metadata::{Ledger, Metadata};
use super::reload::reload;
use super::{Engine, Open, Role};
use crate::backend::census::Census;
use crate::backend::label::Identity;
use crate::backend::redb::{Database, Databases, Verify};
use crate::backend::volumes::{Usage, VolumeId};
use crate::backend::wal::{Replay, changes};
use crate::backend::{all, get};
use crate::directory::Overlay;
use crate::findings::{Findings, Problem};
use crate::keys::{CENSUS_KEY, KEYS_END, LEDGER_KEY, Table};
use crate::{Error, OpenError, rows};

pub(super) const FORMAT: u32 = 6;
const CACHE_BYTES: usize = 8 << 20;

/// What is left to convert.
pub(super) struct Format6 {
    /// The volume with the journal, after a crash.
    pub(super) active: Option<VolumeId>,
    /// Whether a partition has written to it. Otherwise it may be half made.
    is_needed: bool,
    repaired: Option<(Database, Overlay)>,
}

pub(super) fn resume(database: Database) -> Result<(Metadata, Format6), Error> {
    let snapshot = database.snapshot()?;
    let counted = Census::take(&*snapshot, &[Table::Meta, Table::Dirty])?;
    counted.check(get(&*snapshot, Table::Format, CENSUS_KEY)?.as_deref())?;
    let ledger = get(&*snapshot, Table::Format, LEDGER_KEY)?;
    let [commit_sequence, generation, newest, active, _] = ledger
        .and_then(|row| rows::unseal_numbers(Table::Format, LEDGER_KEY, &row))
        .ok_or_else(|| Error::damaged("its last checkpoint is not known"))?;
    let ledger = Ledger {
        commit_sequence,
        generation,
        identity: Identity::new(VolumeId(newest))?,
    };
    let census = Census::take(&*snapshot, &[Table::Meta])?;
    let old = Format6 {
        active: (active > 0).then_some(VolumeId(active)),
        is_needed: census != counted,
        repaired: None,
    };
    Ok((Metadata::new(database, ledger, census)?, old))
}

impl Format6 {
    /// Reads the transactions after a commit sequence number. Writes nothing.
    pub(super) fn read_journal(
        &mut self,
        databases: &Databases,
        after: u64,
        findings: &mut Findings,
    ) -> Result<Replay, OpenError> {
        let mut replay = Replay::default();
        let Some(name) = self.active.map(VolumeId::file) else {
            return Ok(replay);
        };
        reload(&*databases.directory, &name, findings)?;
        let opened = databases.directory.open(&name).and_then(Overlay::new);
        let opened = opened.and_then(|overlay| {
            let read = databases
                .open_existing(&overlay, CACHE_BYTES, Verify::AfterCrash)
                .and_then(|database| {
                    let first = (after + 1).to_be_bytes();
                    let journal = all(&*database.snapshot()?, Table::Journal, &first, &KEYS_END)?;
                    Ok((journal, database))
                });
            overlay
                .take_read_error()
                .map_or(Ok(read.ok().zip(Some(overlay))), Err)
        });
        match opened {
            Ok(Some(((journal, database), overlay))) => {
                replay.durable = after + journal.len() as u64;
                replay
                    .transactions
                    .extend(journal.iter().filter_map(|(key, row)| {
                        let changes = changes::decode(rows::unseal(Table::Journal, key, row)?)?;
                        Some((u64::from_be_bytes(*key.first_chunk()?), changes))
                    }));
                self.repaired = Some((database, overlay));
            }
            Err(error) if self.is_needed => findings.note_error(&name, error)?,
            Ok(None) | Err(_) => {}
        }
        if self.is_needed && self.repaired.is_none() {
            findings.note(&name, Problem::LostTransactions(1))?;
        }
        Ok(replay)
    }
}

impl Engine {
    /// The memtable has the rows of the journal.
    pub(super) fn convert(&mut self, old: Format6) -> Result<(), Error> {
        let mut transaction = self.begin_checkpoint();
        self.metadata
            .ledger
            .identity
            .unlabelled
            .put_as_newest(&mut transaction);
        if let Some((id, (database, overlay))) = old.active.zip(old.repaired) {
            overlay
                .write_through(&self.backend.databases.reserve)
                .map_err(Error::failed)?;
            let written = Usage::of(&self.view, id)?.unwrap_or_default().written;
            let active = self.active.insert(Open::new(id, database, written)?);
            // The entries must join their chunks, so no other volume will do.
            let rows = log_rows(&self.view);
            active.write(&rows, transaction.cover(&rows, id)?)?;
        }
        self.end_checkpoint(transaction)?;
        self.seal(Role::Active)
    }
}
