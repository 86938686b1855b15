//! A bucket in memory, with the real names, formats and rule of the sweep.

use std::collections::BTreeMap;

use bytes::Bytes;
use kelda_machine::partition::{
    Partition,
    tier::{Found, Verdict, is_page},
};
use kelda_proto::{internal::v1::TierObject, v1::StoredBatch};
use kelda_tier::{names, object, page};
use kelda_types::Offset;
use prost::Message as _;

use super::Mistake;

const FOLDER: &str = "cluster/1/0";
/// The value of every record.
pub(super) const VALUE: &[u8] = b"value";

#[derive(Default)]
pub(super) struct Bucket(BTreeMap<String, Bytes>);

fn found(name: &str) -> Found {
    let name = names::parse(name).unwrap();
    Found {
        is_page: name.is_page,
        start_offset: name.start_offset,
        end_offset: name.end_offset,
        generation: name.generation,
        crc32c: name.crc32c,
    }
}

impl Bucket {
    pub(super) fn put(&mut self, object: &TierObject, bytes: Bytes) {
        self.0.insert(names::object(FOLDER, object), bytes);
    }

    pub(super) fn get(&self, object: &TierObject) -> Result<Bytes, String> {
        let name = names::object(FOLDER, object);
        self.0
            .get(&name)
            .cloned()
            .ok_or_else(|| format!("{name} is missing"))
    }

    pub(super) fn list(&self) -> impl Iterator<Item = Found> {
        self.0.keys().map(|it| found(it))
    }

    fn page(&self, object: &TierObject) -> Result<Vec<TierObject>, String> {
        Ok(page::decode(object, self.get(object)?).unwrap())
    }

    /// The segments of a partition that have records from an offset on.
    pub(super) fn segments(
        &self,
        partition: &Partition,
        from: Offset,
    ) -> Result<Vec<TierObject>, String> {
        let mut segments = Vec::new();
        for object in partition
            .tier_objects()
            .iter()
            .filter(|it| it.end_offset > from.0)
        {
            match is_page(object) {
                true => segments.extend(self.page(object)?),
                false => segments.push(*object),
            }
        }
        segments.retain(|it| it.end_offset > from.0);
        Ok(segments)
    }

    /// The batches that a reader gets. A `garbled` response has one wrong bit.
    pub(super) fn read(
        &self,
        segment: &TierObject,
        garbled: bool,
        mistake: Mistake,
    ) -> Result<Vec<StoredBatch>, String> {
        let mut bytes = self.get(segment)?.to_vec();
        let at = bytes
            .windows(VALUE.len())
            .position(|it| it == VALUE)
            .unwrap();
        bytes[at] ^= u8::from(garbled);
        if mistake == Mistake::SkippedChecksum {
            let mut rest = bytes.as_slice();
            let next = |_| StoredBatch::decode_length_delimited(&mut rest).unwrap();
            return Ok((segment.start_offset..segment.end_offset)
                .map(next)
                .collect());
        }
        object::decode(segment, bytes.into()).map_err(|it| it.to_string())
    }

    pub(super) fn sweep(&mut self, partition: &Partition, mistake: Mistake) {
        let sweep = partition.sweep(0);
        for name in Vec::from_iter(self.0.keys().cloned()) {
            let found = found(&name);
            let verdict = match sweep.judge(&found) {
                Verdict::AskPage(page) => self
                    .page(&page)
                    .map_or(Verdict::Keep, |it| found.judge_by_page(&it)),
                Verdict::Undecided if mistake == Mistake::SweepBeyondEnd => Verdict::Delete,
                verdict => verdict,
            };
            if verdict == Verdict::Delete {
                self.0.remove(&name);
            }
        }
    }
}
