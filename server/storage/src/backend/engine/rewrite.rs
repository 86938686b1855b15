//! Rewriting: the live rows of a sealed volume are copied to the cold volume, and then a checkpoint switches their extents.
//!
//! Rows are copied as they are. A damaged one stays damaged, and is found when it is read.

use std::ops::ControlFlow;

use super::{Engine, Role};
use crate::Error;
use crate::backend::extents::{self, Extent};
use crate::backend::redb::{Commit, Snapshot};
use crate::backend::view::View;
use crate::backend::volumes::{Usage, VolumeId, weight};
use crate::backend::{Order, Read as _, Row, all, first, guarded};
use crate::keys::{self, KEYS_END, Place, Table};

/// The cost that a step counts for each extent that it checks, beside the bytes that it copies.
const EXTENT_COST: u64 = 1 << 10;
/// And for each row, since small ones cost more than their bytes.
const ROW_COST: u64 = 256;

/// How far the rewrite of a volume has come.
pub(super) struct Rewrite {
    volume: VolumeId,
    table: Table,
    /// The rows of the table below this key are done.
    from: Vec<u8>,
    /// Places that were passed over, and why.
    damaged: Vec<(Place, Error)>,
}

/// The front of an extent, read to be copied.
struct Piece {
    old: Extent,
    /// What is copied, still with the old volume; `None` if all that was read is purged.
    moved: Option<Extent>,
    /// What stays for the next step.
    rest: Option<Extent>,
    rows: Vec<Row>,
    chunks: Vec<Row>,
}

impl Rewrite {
    pub(super) fn volume(&self) -> VolumeId {
        self.volume
    }

    /// Reads the next pieces, of about `budget` bytes, and says whether they are the last.
    fn read(&mut self, view: &View, mut budget: u64) -> Result<(Vec<Piece>, bool), Error> {
        view.in_volume(self.volume, |source| {
            let mut pieces = Vec::new();
            while budget > 0 {
                budget = budget.saturating_sub(EXTENT_COST);
                let row = first(source, self.table, &self.from, &KEYS_END, Order::Ascending)?;
                let Some((key, _)) = row else {
                    if self.table == Table::Offsets {
                        return Ok((pieces, true));
                    }
                    (self.table, self.from) = (Table::Offsets, Vec::new());
                    continue;
                };
                let found = Place::of_key(&key).zip(keys::second(&key));
                let found = found.filter(|_| key >= self.from);
                let (place, at) = found.ok_or_else(|| Error::damaged("a key is out of order"))?;
                let extent = Extent::onward(view, self.table, place, at);
                let read = extent.and_then(|extent| {
                    let here = extent.filter(|it| it.volume == self.volume);
                    let piece = here.map(|it| Piece::read(source, it, &mut budget));
                    Ok((extent, piece.transpose()?))
                });
                let (extent, piece) = match read {
                    Err(error) if error.is_corrupt() => {
                        self.damaged.push((place, error));
                        (None, None)
                    }
                    read => read?,
                };
                self.from = match piece.as_ref().and_then(|piece| piece.rest) {
                    Some(rest) => keys::pair(place, rest.first).to_vec(),
                    None => keys::after(place, extent.map_or(u64::MAX, |it| it.last)),
                };
                pieces.extend(piece);
            }
            Ok((pieces, false))
        })
    }
}

impl Piece {
    /// Reads at least one row, and leaves a rest only if the budget is spent.
    fn read(source: &Snapshot, old: Extent, budget: &mut u64) -> Result<Self, Error> {
        let Extent { table, place, .. } = old;
        let start = match table {
            Table::Heads => old.first.max(old.first_index),
            _ => old.first,
        };
        let mut piece = Piece {
            old,
            moved: None,
            rest: None,
            rows: Vec::new(),
            chunks: Vec::new(),
        };
        let (from, to) = (keys::pair(place, start), keys::after(place, old.last));
        let (mut index, mut previous, mut is_ordered) = (old.first_index, None, true);
        source.scan(table, &from, &to, Order::Ascending, &mut |key, value| {
            let at = keys::second(key).filter(|_| (&from[..]..&to[..]).contains(&key));
            let Some(at) = at.filter(|at| previous < Some(*at)) else {
                is_ordered = false;
                return ControlFlow::Break(());
            };
            index = extents::index_of(table, key, value).unwrap_or(index.max(old.first_index));
            if *budget == 0 && previous.is_some() {
                piece.rest = Some(piece.rest_from(at, index));
                return ControlFlow::Break(());
            }
            previous = Some(at);
            let bytes = weight(table, value);
            *budget = budget.saturating_sub(ROW_COST + bytes);
            if index >= old.first_index {
                let row = Extent::of_row(table, place, old.volume, (at, index), bytes);
                piece.moved = Some(piece.moved.map_or(row, |moved| moved.joined(row)));
                piece.rows.push((key.to_vec(), value.to_vec()));
            }
            ControlFlow::Continue(())
        })?;
        // A row with a damaged key would overwrite a row of another group, and an extent must end where it did.
        if !is_ordered || piece.rest.is_none() && previous != Some(old.last) {
            return Err(Error::damaged("rows of an extent are missing"));
        }
        if let Some(moved) = piece.moved.filter(|_| table == Table::Heads) {
            let (from, to) = (
                keys::pair(place, moved.first),
                keys::after(place, moved.last),
            );
            piece.chunks = all(source, Table::Chunks, &from, &to)?;
            let keys = &from[..]..&to[..];
            piece.chunks.retain(|(key, _)| keys.contains(&&key[..]));
        }
        Ok(piece)
    }

    fn bytes(&self) -> u64 {
        self.moved.map_or(0, |moved| moved.bytes)
    }

    fn rest_from(&self, first: u64, index: u64) -> Extent {
        Extent {
            first,
            first_index: self.old.first_index.max(index),
            bytes: self.old.bytes.saturating_sub(self.bytes()),
            ..self.old
        }
    }
}

impl Engine {
    /// Takes a step of the rewrite of a sealed volume, unless that needs more than `spare_bytes` of the disk.
    pub(super) fn rewrite(
        &mut self,
        volume: VolumeId,
        bytes_max: u64,
        spare_bytes: u64,
    ) -> Result<(), Error> {
        let begun = self.rewrite.take().filter(|it| it.volume == volume);
        let mut rewrite = begun.unwrap_or(Rewrite {
            volume,
            table: Table::Heads,
            from: Vec::new(),
            damaged: Vec::new(),
        });
        let read = guarded(|| rewrite.read(&self.view, bytes_max.min(spare_bytes / 2).max(1)));
        self.suspects.append(&mut rewrite.damaged);
        let moved = match read {
            Err(error) if error.spares_others() => return self.leave(volume, &error),
            // The live bytes that it was chosen by are an estimate.
            Ok((pieces, _)) if pieces.iter().map(Piece::bytes).sum::<u64>() > spare_bytes => {
                self.backend.set_reclaims(false);
                return Ok(());
            }
            read => read.and_then(|(pieces, is_last)| self.move_pieces(&pieces).map(|()| is_last)),
        };
        match moved {
            Ok(false) => self.rewrite = Some(rewrite),
            Ok(true) => self.leave(
                volume,
                &Error::damaged("some of its extents cannot be read"),
            )?,
            Err(error) if error.spares_others() => self.give_up(Role::Cold, &error)?,
            // It begins again after the next checkpoint.
            Err(Error::NoDescriptor) => self.backend.set_reclaims(false),
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Leaves a volume alone until the number of its extents changes, as it does when a damaged replica is replaced.
    fn leave(&mut self, volume: VolumeId, error: &Error) -> Result<(), Error> {
        let usage = Usage::of(&self.view, volume).map_err(Error::into_failed)?;
        if let Some(usage) = usage.filter(|usage| usage.extents > 0)
            && self.stuck.insert(volume, usage.extents).is_none()
        {
            tracing::error!(%volume, %error, "cannot free the disk space of deleted records in a damaged volume");
        }
        Ok(())
    }

    fn move_pieces(&mut self, pieces: &[Piece]) -> Result<(), Error> {
        if pieces.is_empty() {
            return Ok(());
        }
        self.begin_volume(Role::Cold)?;
        let cold = self.cold.as_mut().ok_or(Error::Closed)?;
        cold.database.write(Commit::QuickRepair, |volume| {
            for piece in pieces {
                let rows = piece.rows.iter().map(|row| (piece.old.table, row));
                let chunks = piece.chunks.iter().map(|row| (Table::Chunks, row));
                for (table, (key, value)) in rows.chain(chunks) {
                    volume.set(table, key, Some(value))?;
                }
            }
            Ok(())
        })?;
        let written: u64 = pieces.iter().map(Piece::bytes).sum();
        cold.written += written;
        let (volume, is_full) = (cold.id, cold.written >= self.volume_bytes);
        self.checkpoint_with(|transaction| {
            for piece in pieces {
                transaction.replace_extent(Some(piece.old), piece.rest)?;
                if let Some(moved) = piece.moved {
                    transaction.insert_extent(Extent { volume, ..moved })?;
                }
            }
            transaction.change_usage(volume, |usage| usage.written += written)
        })?;
        match is_full {
            true => self.seal(Role::Cold),
            false => Ok(()),
        }
    }
}
