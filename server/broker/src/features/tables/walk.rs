//! Ends a list at a partition's leader, with the keys that change faster than a scan follows them.
//!
//! They come in the order of the index, in which neither a write nor a pass moves a key. The price is one read for each.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use kelda_proto::internal::v1::{IndexCursor, TableResponse, table_request::KeyScan};
use kelda_types::Offset;
use prost::Message as _;
use tokio::task::yield_now;

use super::{entry::Entries, leader::entry_of, scan::SCANNED_BYTES};
use crate::{Error, Reader, log::Log};

const KEYS_AT_ONCE: usize = 1024;
/// Each key may need a read from the disk.
const WALK_TIME: Duration = Duration::from_millis(250);

/// Moves on by at least one key, if there is one.
pub(super) async fn walk(
    reader: &Reader,
    log: &Arc<Log>,
    (asked, cursor): (&KeyScan, IndexCursor),
    mut entries: Entries,
) -> Result<TableResponse, Error> {
    let (index, since, started) = (log.index(), Offset(asked.from_offset), Instant::now());
    // Any hash tells two hashers apart. A token has no room for all its bits.
    let order = (index.hasher.hash(&[]) >> 80) as u64;
    let mut next = Some(if cursor.order == order {
        cursor.rank
    } else {
        0
    });
    let mut scanned_bytes = 0;
    'walk: while let Some(first) = next {
        let looking = index.current(|it| it.keys.ranked(first, since, KEYS_AT_ONCE));
        let (keys, after) = looking.await?;
        for (rank, revision) in keys {
            next = Some(rank);
            let has_moved = scanned_bytes > 0;
            if scanned_bytes >= SCANNED_BYTES || (has_moved && started.elapsed() > WALK_TIME) {
                break 'walk;
            }
            let mut found = match reader.record_at(log, revision, entry_of).await? {
                Some(found) => found,
                // A pass or a trim has taken the record just now, so the index must be asked again.
                None if has_moved => break 'walk,
                None => return Err(Error::NotReady),
            };
            let bytes = found.encoded_len() as u64;
            if asked.keys_only {
                (found.value, found.headers) = (None, Vec::new());
            }
            if found.key.starts_with(&asked.prefix) && !entries.add(found) {
                break 'walk;
            }
            scanned_bytes += bytes;
        }
        next = after;
        yield_now().await;
    }
    Ok(TableResponse {
        entries: entries.taken,
        cursor: next.map(|rank| IndexCursor { order, rank }),
        scanned_bytes,
        ..TableResponse::default()
    })
}
