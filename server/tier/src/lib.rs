//! The names and bytes of the objects of tiered storage, as `docs/internals/formats.md` specifies them.
//!
//! `segment` is the format that backups share, and `object` reads it in parts. A `page` describes many segments, and `notes`
//! describe their topic. Only `contents` does I/O, and no stored bytes may cause a panic. `kelda-backup` implements [`Store`].

pub mod chain;
pub mod contents;
pub mod names;
pub mod notes;
pub mod object;
pub mod page;
pub mod segment;
mod store;
#[cfg(test)]
mod tests;

pub use store::{Listed, Store, StoreError};

/// How an object differs from its description.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Damage {
    #[error("its size is wrong")]
    Size,
    #[error("its checksum is wrong")]
    Checksum,
    #[error("it cannot be decoded")]
    Malformed,
}

fn ensure(holds: bool, otherwise: Damage) -> Result<(), Damage> {
    if holds { Ok(()) } else { Err(otherwise) }
}
