//! A page: the descriptions of consecutive segments, so that the state of a partition needs one row for all of them.
//!
//! ```text
//! TierPage | "KELDAPG1"
//! ```

use bytes::Bytes;
use kelda_proto::{
    batch::crc32c,
    internal::v1::{TierObject, TierPage},
};
use prost::Message as _;

use crate::{Damage, contents::PageOf, ensure, names::Name};

/// Its last byte is the version.
const MAGIC: &[u8] = b"KELDAPG1";

/// Returns the checksum and the bytes.
pub fn encode(segments: &[TierObject]) -> (u32, Bytes) {
    let segments = segments.to_vec();
    let mut bytes = TierPage { segments }.encode_to_vec();
    bytes.extend_from_slice(MAGIC);
    (crc32c(&bytes), bytes.into())
}

/// The descriptions, if every byte is as `page` says.
pub fn decode(page: &TierObject, mut bytes: Bytes) -> Result<Vec<TierObject>, Damage> {
    ensure(bytes.len() as u64 == page.bytes, Damage::Size)?;
    ensure(crc32c(&bytes) == page.crc32c, Damage::Checksum)?;
    ensure(bytes.ends_with(MAGIC), Damage::Malformed)?;
    bytes.truncate(bytes.len() - MAGIC.len());
    let TierPage { segments } = TierPage::decode(bytes).map_err(|_| Damage::Malformed)?;
    let is_segment = |it: &TierObject| it.segment_count == 0 && it.start_offset < it.end_offset;
    ensure(
        segments.len() == page.segment_count as usize
            && segments.iter().all(is_segment)
            && segments.is_sorted_by(|one, next| one.end_offset <= next.start_offset)
            && segments.first().map(|it| it.start_offset) == Some(page.start_offset)
            && segments.last().map(|it| it.end_offset) == Some(page.end_offset),
        Damage::Malformed,
    )?;
    Ok(segments)
}

/// Verifies a page by its name alone. Returns its description, and those of its segments.
pub(crate) fn describe(
    name: &Name,
    bytes: Bytes,
    page_of: PageOf,
) -> Result<(TierObject, Vec<TierObject>), Damage> {
    let message = bytes.strip_suffix(MAGIC).ok_or(Damage::Malformed)?;
    let TierPage { segments } = TierPage::decode(message).map_err(|_| Damage::Malformed)?;
    let page = page_of(&segments, name.generation, name.crc32c, bytes.len() as u64);
    let page = page.filter(|it| Name::from(it) == *name);
    let page = page.ok_or(Damage::Malformed)?;
    Ok((page, decode(&page, bytes)?))
}
