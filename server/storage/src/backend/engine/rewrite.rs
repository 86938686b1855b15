//! Rewriting: the live rows of a sealed volume are copied to the cold volume, and then a transaction switches their extents.
//!
//! Entries are copied as they are: a damaged one stays damaged, and is found when it is read. An extent that lacks a row stays
//! where it is, since a later read may find it.

use std::ops::ControlFlow;

use bytes::Bytes;
use kelda_types::LogIndex;

use super::{Engine, Role};
use crate::Error;
use crate::backend::extents::{self, Extent};
use crate::backend::transaction::LogRow;
use crate::backend::view::View;
use crate::backend::volume_scan::Gaps;
use crate::backend::volumes::{Usage, VolumeId, weight};
use crate::backend::{Order, guarded};
use crate::codec::Fixed;
use crate::keys::{self, Place, Table};
use crate::reader::corrupt;

/// The cost that a step counts for each extent that it looks at, beside the bytes that it copies.
const EXTENT_COST: u64 = 32;
/// And for each row, since small ones cost more than their bytes.
const ROW_COST: u64 = 256;

/// How far the rewrite of a volume has come.
pub(super) struct Rewrite {
    volume: VolumeId,
    /// The extents below this key are done.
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
    rows: Vec<LogRow>,
}

impl Rewrite {
    pub(super) fn volume(&self) -> VolumeId {
        self.volume
    }

    /// Reads the next pieces, of about `budget` bytes, and says whether they are the last.
    fn read(&mut self, view: &View, mut budget: u64) -> Result<(Vec<Piece>, bool), Error> {
        let mut pieces = Vec::new();
        while budget > 0 {
            let (mut found, mut next) = (None, None);
            Extent::scan_all(view, &self.from, &mut |key, extent| {
                budget = budget.saturating_sub(EXTENT_COST);
                found = extent.filter(|it| it.volume == self.volume);
                if found.is_none() && budget > 0 {
                    return ControlFlow::Continue(());
                }
                next = Some([key, &[0]].concat());
                ControlFlow::Break(())
            })?;
            let Some(next) = next else {
                return Ok((pieces, true));
            };
            self.from = next;
            let Some(extent) = found else { break };
            match Piece::read(view, extent, &mut budget) {
                Err(error) if error.is_corrupt() => self.damaged.push((extent.place, error)),
                piece => pieces.push(piece?),
            }
        }
        Ok((pieces, false))
    }
}

impl Piece {
    /// Reads at least one row, and leaves a rest only if the budget is spent.
    fn read(view: &View, old: Extent, budget: &mut u64) -> Result<Self, Error> {
        let Extent { table, place, .. } = old;
        let mut piece = Piece {
            old,
            moved: None,
            rest: None,
            rows: Vec::new(),
        };
        let (mut is_first, mut chunked) = (true, Vec::new());
        let _ = view.scan_extent(
            old,
            0..=u64::MAX,
            (Order::Ascending, Gaps::Fail),
            &mut |key, value| {
                // The scan has checked both.
                let at = keys::second(key).unwrap_or_default();
                let index = extents::index_of(table, key, value).unwrap_or_default();
                if !std::mem::take(&mut is_first) && *budget == 0 {
                    piece.rest = Some(piece.rest_from(at, index));
                    return ControlFlow::Break(());
                }
                let bytes = weight(table, value);
                *budget = budget.saturating_sub(ROW_COST + bytes);
                if index >= old.first_index {
                    let row = Extent::of_row(table, place, old.volume, (at, index), bytes);
                    piece.moved = Some(piece.moved.map_or(row, |moved| moved.joined(row)));
                    piece.push(table, key, value);
                }
                if table == Table::Heads {
                    let lacks =
                        Fixed::decode(value).map(|it| it.total_bytes().saturating_sub(value.len()));
                    chunked.extend((lacks != Ok(0)).then_some((LogIndex(index), lacks)));
                }
                ControlFlow::Continue(())
            },
        )?;
        for (index, lacks) in chunked {
            let mut lacks = lacks.map_err(|_| corrupt(place, index))?;
            view.scan_chunks(old.volume, (place, index, 0), &mut |key, value| {
                piece.push(Table::Chunks, key, value);
                lacks = lacks.saturating_sub(value.len());
                match lacks {
                    0 => ControlFlow::Break(()),
                    _ => ControlFlow::Continue(()),
                }
            })?;
        }
        Ok(piece)
    }

    fn push(&mut self, table: Table, key: &[u8], value: &[u8]) {
        let [key, value] = [key, value].map(Bytes::copy_from_slice);
        self.rows.push((table, key, vec![value]));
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
            read => read.and_then(|(pieces, is_last)| self.move_pieces(pieces).map(|()| is_last)),
        };
        match moved {
            Ok(false) => self.rewrite = Some(rewrite),
            Ok(true) => self.leave(
                volume,
                &Error::damaged("some of its extents cannot be read"),
            )?,
            Err(error) if error.spares_others() => self.seal(Role::Cold)?,
            // It begins again after the next checkpoint.
            Err(Error::NoDescriptor) => self.backend.set_reclaims(false),
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Leaves a volume alone until its usage changes, as it does when the damaged rows are deleted.
    fn leave(&mut self, volume: VolumeId, error: &Error) -> Result<(), Error> {
        let usage = Usage::of(&self.view, volume).map_err(Error::into_failed)?;
        if let Some(usage) = usage.filter(|usage| usage.extents > 0)
            && self.stuck.insert(volume, usage).is_none()
        {
            tracing::error!(%volume, %error, "a damaged volume keeps its disk space until its damaged records are deleted");
        }
        Ok(())
    }

    fn move_pieces(&mut self, mut pieces: Vec<Piece>) -> Result<(), Error> {
        if pieces.is_empty() {
            return Ok(());
        }
        if self.cold.is_none() {
            self.begin_volume(Role::Cold)?;
        }
        let cold = self.cold.as_mut().ok_or(Error::Closed)?;
        let rows: Vec<_> = pieces
            .iter_mut()
            .flat_map(|piece| piece.rows.drain(..))
            .collect();
        let written: u64 = pieces.iter().map(Piece::bytes).sum();
        cold.write(&rows, written)?;
        let (volume, is_full) = (cold.id, cold.written >= self.config.volume_bytes);
        self.let_others_commit();
        self.change(|transaction| {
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
