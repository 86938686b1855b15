//! Remembers where the newest transactions of this node have their records, since no row outlasts a commit. After a forced recovery,
//! that tells which of them are torn.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Mutex,
    time::Duration,
};

use futures::{FutureExt as _, StreamExt as _, future::join_all, stream};
use kelda_machine::{catalog::Catalog, consumer_group::PartitionId};
use kelda_proto::{
    internal::v1::{
        SharePlace, TransactionId, TransactionStages,
        read_request::{Fetch, Question},
    },
    v1::ErrorReason,
};
use kelda_types::lock::Locked as _;
use tokio::time::{Instant, timeout};

use super::{
    Tenure,
    results::Starts,
    torn::{Lost, recovery},
};
use crate::{Error, transactions::participant::Published};

/// The partitions share this number equally, so that busy ones do not push out those of a partition that waits for its recovery.
const SHARES_MAX: usize = 4096;
/// How long a list waits for recovered partitions to tell what they have lost.
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);
/// After so long, a recovered partition that does not answer no longer makes lists incomplete.
const PENDING_MAX: Duration = Duration::from_secs(30);
const PROBES_AT_ONCE: usize = 64;

/// A partition, and the number of its forced recoveries at a publish.
type Key = (PartitionId, u32);

/// See the module.
#[derive(Default)]
pub(super) struct Ended {
    partitions: Mutex<BTreeMap<Key, Shares>>,
    /// All homes of the node are asked at once, and one of them checks.
    turn: tokio::sync::Mutex<()>,
}

#[derive(Clone)]
struct Shares {
    place: SharePlace,
    newest_first: VecDeque<Share>,
    /// When a list first found the partition recovered.
    pending_since: Option<Instant>,
}

#[derive(Clone, Copy)]
struct Share {
    id: TransactionId,
    /// 0 for a transaction of Kafka.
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
        for receipt in &stages.partitions {
            let stage = receipt.stage;
            let has_records = stage == 0 || receipt.recovery_count.is_some();
            if let Some(place) = receipt.place.as_ref().filter(|_| has_records)
                && let Some(&(offset, _)) = starts.get(&(place.topic_id, place.partition))
                && let Some(now) = recovery(catalog, place)
            {
                self.insert(catalog, (place, now.count), Share { id, stage, offset });
            }
        }
    }

    fn insert(&self, catalog: &Catalog, (place, count): (&SharePlace, u32), share: Share) {
        let key = (PartitionId::new(place.topic_id, place.partition), count);
        let mut all = self.partitions.locked();
        if !all.contains_key(&key) && all.len().is_power_of_two() {
            all.retain(|_, it| recovery(catalog, &it.place).is_some());
        }
        let count_max = SHARES_MAX / all.len().max(1);
        let shares = all.entry(key).or_insert_with(|| Shares {
            place: place.clone(),
            newest_first: VecDeque::new(),
            pending_since: None,
        });
        shares.newest_first.truncate(count_max);
        shares.newest_first.push_front(share);
    }

    /// The shares that a recovery may have taken, each with the present number of recoveries.
    fn pending(&self, catalog: &Catalog) -> Vec<(Key, Shares, u32)> {
        let mut all = self.partitions.locked();
        all.retain(|_, it| !it.newest_first.is_empty());
        let pending = all.iter_mut().filter_map(|(key, it)| {
            let now = recovery(catalog, &it.place).filter(|now| now.count > key.1)?;
            it.pending_since.get_or_insert_with(Instant::now);
            Some((*key, it.clone(), now.count))
        });
        pending.collect()
    }

    fn remove(&self, key: Key, id: TransactionId) {
        if let Some(shares) = self.partitions.locked().get_mut(&key) {
            shares.newest_first.retain(|it| it.id != id);
        }
    }
}

impl Tenure {
    /// Notes the ended transactions of this node that a recovery has torn. Returns whether it has judged all. The next call goes on
    /// with the others.
    pub(super) async fn check_ended(&self) -> bool {
        let pending = || self.host.ended.pending(&self.host.lookup.catalog());
        let checking = async {
            let _turn = self.host.ended.turn.lock().await;
            join_all(pending().into_iter().map(|it| self.check(it).boxed())).await;
        };
        let _ = timeout(CHECK_TIMEOUT, checking.boxed()).await;
        let is_new = |it: Instant| it.elapsed() < PENDING_MAX;
        !pending()
            .iter()
            .any(|(_, it, _)| it.pending_since.is_some_and(is_new))
    }

    /// Names the shares that are lost, and keeps the others for a further recovery.
    async fn check(&self, (key, shares, count): (Key, Shares, u32)) {
        let (place, host) = (&shares.place, &self.host);
        let newest = shares.newest_first.iter().map(|it| it.offset).max();
        let Ok(lost_from) = self.lost_from(key, place, newest.unwrap_or(0)).await else {
            return;
        };
        let checking = |share: Share| async move {
            let found = match share.offset < lost_from {
                true => Ok(Some(share.offset)),
                false => self.find_again(place, share).await,
            };
            match found {
                Ok(Some(offset)) => {
                    let kept = Share { offset, ..share };
                    host.ended
                        .insert(&host.lookup.catalog(), (place, count), kept);
                }
                Ok(None) => self.note_torn(share.id, Lost::Topic(&place.topic)),
                Err(_) => return,
            }
            host.ended.remove(key, share.id);
        };
        let oldest_first = Vec::from_iter(shares.newest_first.iter().rev().copied());
        stream::iter(oldest_first)
            .for_each_concurrent(PROBES_AT_ONCE, checking)
            .await;
    }

    /// The new offset of a share whose old one is lost. The survivor may have moved it behind the gap, or still have its stage.
    async fn find_again(&self, place: &SharePlace, share: Share) -> Result<Option<i64>, Error> {
        // Without a number, nothing proves that a stage has all its batches.
        if share.stage == 0 {
            return Ok(None);
        }
        let _pass = self.host.gate.enter().await;
        let publishing = self.host.participants.publish(share.id, place, share.stage);
        Ok(match publishing.boxed().await? {
            Published::At { base_offset, .. } => Some(base_offset),
            Published::Unknown | Published::TopicDeleted => None,
        })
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
