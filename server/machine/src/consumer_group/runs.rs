//! Runs: records of one chunk in the same state. Most records are read, leased and acked together with their neighbours, and
//! the indexes of a queue change once for each run.

use super::{
    PartitionId,
    offset_set::Offsets,
    queue::{At, Class, Record, State},
};

pub(super) struct Run {
    pub(super) id: PartitionId,
    pub(super) offsets: Offsets,
    pub(super) state: State,
    pub(super) class: Class,
    pub(super) size_bytes: i64,
}

/// Records that the indexes still have to gain, or to lose.
#[derive(Default)]
pub(super) struct Runs(pub(super) Vec<Run>);

impl Run {
    pub(super) fn of((id, offset): At, record: &Record) -> Self {
        Self {
            id,
            offsets: Offsets::one(offset),
            state: record.state.clone(),
            class: record.class(),
            size_bytes: record.size_bytes.into(),
        }
    }

    pub(super) fn chunk(&self) -> At {
        (self.id, self.offsets.base)
    }
}

impl Runs {
    pub(super) fn add(&mut self, at: At, record: &Record) {
        let new = Run::of(at, record);
        let recent = self.0.iter_mut().rev();
        let same = recent
            .take_while(|it| it.chunk() == new.chunk())
            .find(|it| it.state == new.state && it.class == new.class);
        match same {
            Some(run) => {
                run.offsets.bits |= new.offsets.bits;
                run.size_bytes += new.size_bytes;
            }
            None => self.0.push(new),
        }
    }
}
