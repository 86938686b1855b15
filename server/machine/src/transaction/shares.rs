//! The newest published shares of a home. They stay as rows, so that a forced recovery can tell which transactions it has torn.

use std::collections::BTreeMap;

use bytes::{BufMut as _, Bytes};
use kelda_proto::internal::v1::StoredShare;

use super::SHARES;

/// The participants share this number equally, so that busy ones do not push out the shares of a quiet one. A quiet
/// one keeps what it had, so there may be up to ten times as many.
pub(super) const SHARES_MAX: usize = 512;
/// Beyond this number, the participant that has had no share for the longest time is forgotten.
pub(super) const PARTICIPANTS_MAX: usize = 2048;
/// The key of a row ends with the offset and the number of the stage.
const POSITION_BYTES: usize = 16;

/// See the module. A recovery takes the end of a log, so it has torn a transaction only if it has torn the newest one.
#[derive(Debug, Default)]
pub struct Shares {
    /// A participant counts as a new one after each recovery, or its new shares would push out those that await their check.
    participants: BTreeMap<Bytes, Newest>,
    insert_count: u64,
}

#[derive(Debug, Default)]
struct Newest {
    last_insert: u64,
    by_row: BTreeMap<Bytes, StoredShare>,
}

/// The key of a `StoredShare`.
pub fn share_key(share: &StoredShare) -> Bytes {
    let mut key = vec![SHARES];
    key.put_u32(share.recovery_count);
    match &share.place {
        Some(place) => {
            // No name of a consumer group begins so.
            key.put_u8(0);
            key.put_u64(place.topic_id);
            key.put_i32(place.partition);
        }
        None => key.put_slice(share.group.as_bytes()),
    }
    key.put_i64(share.offset);
    key.put_u64(share.stage);
    key.into()
}

fn participant_of(row: &Bytes) -> Bytes {
    row.slice(..row.len() - POSITION_BYTES)
}

impl Shares {
    /// Returns the keys of the rows that must be deleted, which may include that of this share.
    pub fn insert(&mut self, share: StoredShare) -> Vec<Bytes> {
        let row = share_key(&share);
        let participant = participant_of(&row);
        let mut evicted = Vec::new();
        if self.participants.len() == PARTICIPANTS_MAX
            && !self.participants.contains_key(&participant)
        {
            let stalest = self.participants.iter().min_by_key(|it| it.1.last_insert);
            let stalest = stalest.map(|(participant, _)| participant.clone());
            let removed = stalest.and_then(|it| self.participants.remove(&it));
            evicted.extend(removed.into_iter().flat_map(|it| it.by_row.into_keys()));
        }
        let count_max = (SHARES_MAX / self.participants.len().max(1)).max(1);
        let newest = self.participants.entry(participant).or_default();
        self.insert_count += 1;
        newest.last_insert = self.insert_count;
        newest.by_row.insert(row, share);
        while newest.by_row.len() > count_max {
            evicted.extend(newest.by_row.pop_first().map(|(row, _)| row));
        }
        evicted
    }

    /// Returns the key of the row.
    pub fn remove(&mut self, share: &StoredShare) -> Bytes {
        let row = share_key(share);
        let participant = participant_of(&row);
        if let Some(newest) = self.participants.get_mut(&participant) {
            newest.by_row.remove(&row);
            if newest.by_row.is_empty() {
                self.participants.remove(&participant);
            }
        }
        row
    }

    /// Whether it has none.
    pub fn is_empty(&self) -> bool {
        self.participants.is_empty()
    }

    /// The shares of each participant whose newest one is wanted, oldest first.
    pub fn select(&self, is_wanted: impl Fn(&StoredShare) -> bool) -> Vec<Vec<StoredShare>> {
        let all = self.participants.values().map(|it| it.by_row.values());
        let wanted = all.filter(|it| it.clone().next_back().is_some_and(&is_wanted));
        wanted.map(|it| it.cloned().collect()).collect()
    }
}
