//! Puts an entry together from those of its rows that can be read.

use bytes::Bytes;
use kelda_types::{LogIndex, RaftGroupId};

use crate::codec::{self, Fixed};
use crate::layout::layout;
use crate::{EntryHead, Error, Part};

/// An entry whose head is sound.
#[derive(Clone, Debug)]
pub struct FoundEntry {
    /// The head.
    pub head: EntryHead,
    /// Its parts; `None` for each damaged one.
    pub parts: Vec<Option<Part>>,
}

impl FoundEntry {
    /// `None` if the head is damaged. Zeros stand in for a lost chunk, so that the parts in other chunks keep their positions.
    pub(crate) fn assemble(
        group: RaftGroupId,
        index: LogIndex,
        mut encoded: Vec<u8>,
        chunk: impl Fn(u16) -> Result<Option<Vec<u8>>, Error>,
    ) -> Result<Option<Self>, Error> {
        let Ok(fixed) = Fixed::decode(&encoded) else {
            return Ok(None);
        };
        let layout = layout(fixed.total_bytes());
        encoded.resize(layout.front, 0);
        for (number, bytes) in (0..).zip(layout.chunks) {
            let end = encoded.len() + bytes;
            encoded.extend_from_slice(&chunk(number)?.unwrap_or_default());
            encoded.resize(end, 0);
        }
        let encoded = Bytes::from(encoded);
        let head = codec::decode_head(group, index, &encoded).ok();
        Ok(head.map(|head| Self {
            parts: (0..head.parts.len())
                .map(|number| head.part(&encoded, number).ok())
                .collect(),
            head: head.into_entry_head(),
        }))
    }

    pub(super) fn without_parts(head: EntryHead) -> Self {
        let parts = vec![None; head.part_lengths.len()];
        Self { head, parts }
    }

    /// Orders the copies of one index. A later leader's entry has replaced an earlier one's.
    pub(super) fn rank(&self) -> impl Ord + use<> {
        (self.head.id, self.parts.iter().flatten().count())
    }
}
