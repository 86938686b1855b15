//! The label of a volume: the id of its storage, and its number.
//!
//! It stands in the padding of redb's header, which redb neither reads nor writes. So a start checks a volume with one small
//! read, without opening its database.

use std::io;

use super::volumes::VolumeId;
use crate::directory::File;
use crate::keys::Table;
use crate::open::MAGIC;
use crate::{Error, rows};

/// Behind the 320 bytes of the header, and in the same sector: if that is zeroed, the magic number goes too.
pub(super) const LABEL_AT: u64 = 448;
const BYTES: usize = 20;
const SEAL_KEY: &[u8] = b"label";

/// Tells the files of one writer from those of all others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Identity {
    /// Random.
    pub(super) storage: u64,
    /// The volumes up to this one are of format 6, and have no label.
    pub(super) unlabelled: VolumeId,
}

/// The id of the storage that wrote a volume, if its label is sound.
pub(crate) fn storage_of(file: &File) -> Option<u64> {
    let mut label = [0; BYTES];
    file.read(LABEL_AT, &mut label).ok()?;
    let body = rows::unseal(Table::Format, SEAL_KEY, &label)?;
    body.first_chunk().copied().map(u64::from_be_bytes)
}

impl Identity {
    pub(super) fn new(unlabelled: VolumeId) -> Result<Self, Error> {
        let random =
            getrandom::u64().map_err(|error| Error::failed(io::Error::other(error.to_string())))?;
        Ok(Self {
            // Its varint always has the same length, so a simulation repeats itself.
            storage: random | 1 << 63,
            unlabelled,
        })
    }

    pub(super) fn label(self, volume: VolumeId) -> Vec<u8> {
        let body = [self.storage, volume.0].map(u64::to_be_bytes).concat();
        [&rows::seal(Table::Format, SEAL_KEY, &body)[..], &body].concat()
    }

    /// Whether the file is another volume than this one. A damaged label does not say so.
    pub(super) fn is_foreign(self, volume: VolumeId, file: &File) -> io::Result<bool> {
        let mut label = [0; BYTES];
        match file.read(LABEL_AT, &mut label) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(false),
            read => read?,
        }
        if label == [0; BYTES] && volume > self.unlabelled {
            let mut magic = [0; MAGIC.len()];
            return file.read(0, &mut magic).map(|()| magic == MAGIC);
        }
        let is_whole = rows::unseal(Table::Format, SEAL_KEY, &label).is_some();
        Ok(is_whole && label[..] != self.label(volume))
    }
}
