//! Reads a leaf of redb's file format 3 without its tree. redb has no way to read around a damaged page.
//!
//! A leaf has its type u8, a spare byte, the number of rows u16, the end u32 of each key, the end u32 of each value, the keys
//! and the values. Numbers are little-endian.

use std::io;

use bytes::Bytes;

use crate::directory::{File, PAGE_BYTES};

const LEAF: u8 = 1;
/// No leaf of a volume is longer: it would have more than two of the largest chunks.
const BYTES_MAX: usize = 2 << 20;

/// The keys and values of the leaf at this offset, unverified. None if there is no leaf.
pub(in crate::backend) fn rows(file: &File, offset: u64) -> io::Result<Vec<(Bytes, Bytes)>> {
    let mut leaf = vec![0; PAGE_BYTES];
    file.read(offset, &mut leaf)?;
    if leaf[0] != LEAF {
        return Ok(Vec::new());
    }
    let count = usize::from(u16::from_le_bytes([leaf[2], leaf[3]]));
    let keys_at = 4 + 8 * count;
    let Some(ends) = leaf.get(4..keys_at) else {
        return Ok(Vec::new());
    };
    let ends = ends.as_chunks().0.iter();
    let ends = ends.map(|end| u32::from_le_bytes(*end) as usize);
    let bounds: Vec<usize> = std::iter::once(keys_at).chain(ends).collect();
    let length = bounds[2 * count];
    if (PAGE_BYTES + 1..=BYTES_MAX).contains(&length) && offset + length as u64 <= file.len()? {
        leaf.resize(length, 0);
        file.read(offset, &mut leaf)?;
    }
    let leaf = Bytes::from(leaf);
    let item = |at: usize| Some(leaf.slice_ref(leaf.get(bounds[at]..bounds[at + 1])?));
    let rows = (0..count).filter_map(|at| item(at).zip(item(count + at)));
    Ok(rows.collect())
}
