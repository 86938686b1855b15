//! The names of objects. A name that does not parse is somebody else's object, and is never deleted.

use chrono::{DateTime, NaiveDateTime, TimeDelta, Utc};
use kelda_proto::v1;

use super::segment::{Segment, Sparse};

pub(crate) const MANIFESTS: &str = "manifests";
pub(crate) const SEGMENTS: &str = "segments";
pub(crate) const GROUPS: &str = "groups";
pub(crate) const LOCKS: &str = "locks";

const ID_TIME: &str = "%Y%m%dT%H%M%S%.3fZ";

/// An id that sorts after `newest`, even if the clock went back: a prune keeps the last ids.
pub(crate) fn backup_id(now: DateTime<Utc>, newest: Option<&str>, random: u16) -> String {
    let next = newest.and_then(id_time);
    let next = next.and_then(|it| it.checked_add_signed(TimeDelta::milliseconds(1)));
    let time = next.map_or(now, |next| next.max(now));
    format!("{}-{random:04x}", time.format(ID_TIME))
}

fn id_time(id: &str) -> Option<DateTime<Utc>> {
    let (time, random) = id.split_once('-')?;
    u16::from_str_radix(random, 16).ok()?;
    Some(NaiveDateTime::parse_from_str(time, ID_TIME).ok()?.and_utc())
}

pub(crate) fn manifest(id: &str) -> String {
    format!("{MANIFESTS}/{id}.json")
}

/// The id of the backup.
pub(crate) fn parse_manifest(name: &str) -> Option<&str> {
    let id = inside(MANIFESTS, name)?.strip_suffix(".json")?;
    id_time(id).map(|_| id)
}

pub(crate) fn group(id: &str, number: usize) -> String {
    format!("{GROUPS}/{id}/{number}.group")
}

/// The folder of a partition's segments. Each cluster counts its topics from 1, so the id alone is not unique.
pub(crate) fn partition(topic: &v1::Topic, partition: i32) -> String {
    let (id, created_ms) = (topic.id, create_time_ms(topic));
    format!("{SEGMENTS}/{id}-{created_ms}/{partition}")
}

pub(crate) fn create_time_ms(topic: &v1::Topic) -> i64 {
    let time = topic.create_time.unwrap_or_default();
    let whole_ms = time.seconds.saturating_mul(1000);
    whole_ms.saturating_add(i64::from(time.nanos / 1_000_000))
}

pub(crate) fn segment(folder: &str, segment: &Segment) -> String {
    let sparse = segment
        .sparse
        .map(|it| format!("-{}-{}", it.records, it.tombstone_horizon));
    let sparse = sparse.unwrap_or_default();
    format!(
        "{folder}/{:020}-{:020}-{:08x}-{:08x}{sparse}.segment",
        segment.start_offset, segment.end_offset, segment.last_batch, segment.crc32c
    )
}

/// The folder and the description of a segment of this size.
pub(crate) fn parse_segment(name: &str, bytes: u64) -> Option<(&str, Segment)> {
    let (folder, file) = name.rsplit_once('/')?;
    let (_, partition) = inside(SEGMENTS, folder)?.split_once('/')?;
    partition.parse::<u32>().ok()?;
    let mut fields = file.split(['-', '.']);
    let found = Segment {
        start_offset: fields.next()?.parse().ok()?,
        end_offset: fields.next()?.parse().ok()?,
        last_batch: u32::from_str_radix(fields.next()?, 16).ok()?,
        crc32c: u32::from_str_radix(fields.next()?, 16).ok()?,
        bytes,
        sparse: match fields.next()? {
            "segment" => None,
            records => Some(Sparse {
                records: records.parse().ok()?,
                tombstone_horizon: fields.next()?.parse().ok()?,
            }),
        },
    };
    let is_valid = found.start_offset < found.end_offset && segment(folder, &found) == name;
    is_valid.then_some((folder, found))
}

/// Whether it names a segment or a consumer group.
pub(crate) fn is_data(name: &str) -> bool {
    let group = inside(GROUPS, name).and_then(|it| it.strip_suffix(".group")?.split_once('/'));
    group.is_some_and(|(id, number)| id_time(id).is_some() && number.parse::<usize>().is_ok())
        || parse_segment(name, 0).is_some()
}

pub(crate) fn inside<'a>(folder: &str, name: &'a str) -> Option<&'a str> {
    name.strip_prefix(folder)?.strip_prefix('/')
}
