//! Remembers where the newest transactions of this node have their records, since no row outlasts a commit. After a forced recovery,
//! that tells which of them are torn.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Mutex,
};

use kelda_machine::{catalog::Catalog, consumer_group::PartitionId};
use kelda_proto::{
    internal::v1::{
        SharePlace, TransactionId, TransactionStages,
        read_request::{Fetch, Question},
    },
    v1::ErrorReason,
};
use kelda_types::lock::Locked as _;

use super::{
    Tenure,
    results::Starts,
    torn::{Lost, recovery},
};
use crate::{Error, transactions::participant::Published};

/// The partitions share this number equally, so that busy ones do not push out those of a partition that waits for its recovery.
const SHARES_MAX: usize = 4096;

/// A partition, and the number of its forced recoveries at a publish.
type Key = (PartitionId, u32);

/// See the module.
#[derive(Default)]
pub(super) struct Ended {
    shares: Mutex<BTreeMap<Key, (SharePlace, VecDeque<Share>)>>,
    /// All homes of the node are asked at once, and one of them checks.
    turn: tokio::sync::Mutex<()>,
}

#[derive(Clone, Copy)]
struct Share {
    id: TransactionId,
    stage: u64,
    offset: i64,
}

impl Ended {
    pub(super) fn note(
        &self,
        catalog: &Catalog,
        id: TransactionId,
        stages: &TransactionStages,
        starts: &Starts,
    ) {
        if stages.partitions.len() + stages.groups.len() < 2 {
            return;
        }
        let mut all = self.shares.locked();
        for receipt in &stages.partitions {
            let has_records = receipt.stage == 0 || receipt.recovery_count.is_some();
            let Some(place) = receipt.place.as_ref().filter(|_| has_records) else {
                continue;
            };
            let start = starts.get(&(place.topic_id, place.partition));
            let Some((&(offset, _), recovery)) = start.zip(recovery(catalog, place)) else {
                continue;
            };
            let key = (
                PartitionId::new(place.topic_id, place.partition),
                recovery.count,
            );
            if !all.contains_key(&key) && all.len().is_power_of_two() {
                all.retain(|_, (place, _)| self::recovery(catalog, place).is_some());
            }
            let count_max = SHARES_MAX / (all.len() + 1);
            let new = || (place.clone(), VecDeque::new());
            let (_, shares) = all.entry(key).or_insert_with(new);
            shares.truncate(count_max);
            let stage = receipt.stage;
            shares.push_front(Share { id, stage, offset });
        }
    }

    /// The shares from before a recovery of one partition, by offset.
    fn first_recovered(&self, catalog: &Catalog) -> Option<(Key, SharePlace, Vec<Share>)> {
        let all = self.shares.locked();
        let (key, (place, shares)) = all.iter().find(|((_, count), (place, _))| {
            recovery(catalog, place).is_some_and(|it| it.count > *count)
        })?;
        let mut shares = Vec::from(shares.clone());
        shares.sort_unstable_by_key(|it| it.offset);
        Some((*key, place.clone(), shares))
    }

    fn forget(&self, key: Key, id: TransactionId) {
        if let Some((_, shares)) = self.shares.locked().get_mut(&key) {
            shares.retain(|it| it.id != id);
        }
    }
}

impl Tenure {
    /// Notes the ended transactions of this node that a recovery has torn. The next call goes on where this one fails or is cancelled.
    pub(super) async fn check_ended(&self) -> Result<(), Error> {
        let (ended, participants) = (&self.host.ended, &self.host.participants);
        let _turn = ended.turn.lock().await;
        let next = || ended.first_recovered(&self.host.lookup.catalog());
        while let Some((key, place, shares)) = next() {
            let lost_from = match shares.last() {
                Some(newest) => self.lost_from(key, &place, newest.offset).await?,
                None => i64::MAX,
            };
            let mut is_lost = false;
            for share in shares.iter().filter(|it| it.offset >= lost_from) {
                // The first ones may follow the gap, or still be staged. A stage of Kafka has no number that proves it whole.
                is_lost = is_lost
                    || share.stage == 0
                    || participants.publish(share.id, &place, share.stage).await?
                        == Published::Unknown;
                if is_lost {
                    self.note_torn(share.id, Lost::Topic(&place.topic));
                }
                ended.forget(key, share.id);
            }
            ended.shares.locked().remove(&key);
        }
        Ok(())
    }

    /// Where the loss begins that includes `offset`; [`i64::MAX`] if the recovery has kept that record.
    async fn lost_from(&self, key: Key, place: &SharePlace, offset: i64) -> Result<i64, Error> {
        let fetch = Question::Fetch(Fetch {
            offset,
            bytes_max: 1,
        });
        let error = match self.host.reader.ask_log(&place.topic, key.0, fetch).await {
            Ok(read) if offset < read.end_offset => return Ok(i64::MAX),
            // The leader has not applied the gap yet.
            Ok(_) => return Err(Error::NotReady),
            Err(error) => error,
        };
        if let Some(range) = error.damaged() {
            return Ok(range.start);
        }
        let log_start = error.reply().get::<i64>("log_start_offset");
        if log_start.is_some_and(|it| offset < it) {
            let recovery = recovery(&self.host.lookup.catalog(), place);
            let is_emptied = recovery.is_some_and(|it| it.emptied_count > key.1);
            return Ok(if is_emptied { 0 } else { i64::MAX });
        }
        let is_uploaded = error.is_loading() || error.reason() == ErrorReason::TierUnavailable;
        is_uploaded.then_some(i64::MAX).ok_or(error)
    }
}
