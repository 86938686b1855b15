//! A doubly linked list of the records of each key, in 8 bytes a record.

use std::collections::BTreeMap;

use kelda_types::Offset;

const CHUNK_RECORDS: u64 = 512;
const BACK: usize = 0;
const FORWARD: usize = 1;
/// Stands for a distance that does not fit. Lost records may take billions of offsets.
const FAR: u32 = u32::MAX;

/// The distances of each record to its two neighbours; 0: it has none.
type Chunk = [[u32; 2]; CHUNK_RECORDS as usize];

#[derive(Debug, Default)]
pub(super) struct Links {
    chunks: BTreeMap<u64, Box<Chunk>>,
    far: BTreeMap<(Offset, usize), u64>,
}

impl Links {
    pub(super) fn join(&mut self, earlier: Offset, later: Offset) {
        let distance = later.0 - earlier.0;
        let near = u32::try_from(distance).unwrap_or(FAR);
        for (at, direction) in [(earlier, FORWARD), (later, BACK)] {
            let empty = || Box::new([[0; 2]; CHUNK_RECORDS as usize]);
            let chunk = self.chunks.entry(at.0 / CHUNK_RECORDS);
            chunk.or_insert_with(empty)[(at.0 % CHUNK_RECORDS) as usize][direction] = near;
            if near == FAR {
                self.far.insert((at, direction), distance);
            }
        }
    }

    pub(super) fn previous(&self, at: Offset) -> Option<Offset> {
        Some(Offset(at.0 - self.distance(at, BACK)?))
    }

    pub(super) fn next(&self, at: Offset) -> Option<Offset> {
        Some(Offset(at.0 + self.distance(at, FORWARD)?))
    }

    fn distance(&self, at: Offset, direction: usize) -> Option<u64> {
        let chunk = self.chunks.get(&(at.0 / CHUNK_RECORDS))?;
        match chunk[(at.0 % CHUNK_RECORDS) as usize][direction] {
            0 => None,
            FAR => self.far.get(&(at, direction)).copied(),
            near => Some(near.into()),
        }
    }

    pub(super) fn trim(&mut self, log_start: Offset) {
        self.chunks = self.chunks.split_off(&(log_start.0 / CHUNK_RECORDS));
        self.far = self.far.split_off(&(log_start, BACK));
    }

    pub(super) fn bytes(&self) -> u64 {
        let far_bytes = self.far.len() * size_of::<((Offset, usize), u64)>();
        (self.chunks.len() * size_of::<Chunk>() + far_bytes) as u64
    }
}
