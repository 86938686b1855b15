//! Stores where the newest transactions have their shares. After a forced recovery, a task checks which of these are lost.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::{FutureExt as _, StreamExt as _, stream};
use kelda_machine::{
    catalog::Catalog,
    consumer_group::PartitionId,
    protocol::FOURTH,
    recovery::GAP_RECORDS,
    transaction::{RowChange, share_key},
};
use kelda_proto::{
    internal::v1::{
        PartitionRecovery, SharePlace, StoredShare, TransactionId,
        read_request::{Fetch, Question},
    },
    v1::ErrorReason,
};
use kelda_types::lock::Locked as _;
use prost::Message as _;
use tokio::time::{sleep, timeout};

use super::{
    Tenure,
    torn::{Lost, group_recovery, recovery},
};
use crate::{Error, timing::POLL_INTERVAL, transactions::participant::Published};

/// Longest pause before participants are asked again that did not answer.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// Calls are answered even if the catalog has no leader.
const CATALOG_WAIT_MAX: Duration = Duration::from_secs(1);
/// The row of a lost share stays so long. If the leader changes meanwhile, the next one names its transaction too.
const LOST_ROW_LIFETIME: Duration = Duration::from_secs(60);
const PARTICIPANTS_AT_ONCE: usize = 16;
const PROBES_AT_ONCE: usize = 16;

impl Tenure {
    /// The rows join the write that deletes the decision, or an earlier one.
    pub(super) fn remember(&self, shares: Vec<StoredShare>) {
        let catalog = self.host.lookup.catalog();
        if catalog.protocol() < FOURTH || shares.is_empty() {
            return;
        }
        let needs_check = shares.iter().any(|it| is_unchecked(&catalog, it));
        let mut known = self.shares.locked();
        let put = |it: &StoredShare| RowChange::put(share_key(it), it.encode_to_vec());
        self.write_later(shares.iter().map(put).collect());
        let evicted = shares.into_iter().flat_map(|it| known.insert(it));
        self.write_later(evicted.map(RowChange::delete).collect());
        if needs_check {
            self.check_due.notify_one();
        }
    }

    /// The transactions with a share that a recovery may have taken. Without the newest catalog, that may be any.
    pub(super) async fn unchecked_transactions(&self) -> BTreeSet<TransactionId> {
        if self.shares.locked().is_empty() {
            return BTreeSet::new();
        }
        let shares = match timeout(CATALOG_WAIT_MAX, self.host.lookup.catch_up()).await {
            Ok(()) => self.unchecked(),
            Err(_) => self.shares.locked().select(|_| true),
        };
        let shares = shares.into_iter().flatten();
        shares.filter_map(|it| it.transaction).collect()
    }

    fn unchecked(&self) -> Vec<Vec<StoredShare>> {
        let catalog = self.host.lookup.catalog();
        self.shares.locked().select(|it| is_unchecked(&catalog, it))
    }

    /// The task that checks. Without a recovery, it sets no timer.
    pub(super) async fn check_shares(self: Arc<Self>) {
        let (mut directory, mut pause) = (self.host.lookup.watch(), POLL_INTERVAL);
        loop {
            directory.mark_unchanged();
            let unchecked = self.unchecked();
            if unchecked.is_empty() {
                // Both only wait.
                tokio::select! {
                    () = self.check_due.notified() => {}
                    Ok(()) = directory.changed() => {}
                }
                pause = POLL_INTERVAL;
                continue;
            }
            // Only the newest catalog tells that a topic is deleted.
            if self.host.lookup.catch_up_soon().await.is_ok() {
                stream::iter(unchecked)
                    .for_each_concurrent(PARTICIPANTS_AT_ONCE, |it| self.check(it).boxed())
                    .await;
            }
            sleep(pause).await;
            pause = PAUSE_MAX.min(2 * pause);
        }
    }

    /// Names the lost shares of one participant, and keeps the others for a further recovery.
    async fn check(self: &Arc<Self>, mut shares: Vec<StoredShare>) {
        let Some(newest) = &shares.last().cloned() else {
            return;
        };
        let Some(now) = recovery_of(&self.host.lookup.catalog(), newest) else {
            return shares.iter().for_each(|it| self.forget(it));
        };
        // A home that heard of the recovery late has shares behind the gap too. Those before it wait for the next round.
        shares.retain(|it| newest.offset - it.offset < i64::from(GAP_RECORDS / 2));
        let lost_from = match &newest.place {
            _ if now.count <= newest.recovery_count => return,
            Some(place) => self.lost_from(place, newest, now).await,
            None => Ok(0),
        };
        let Ok(lost_from) = lost_from else { return };
        let checking = |share: StoredShare| async move {
            let found = match &share.place {
                Some(_) if share.offset < lost_from => Ok(Some(share.offset)),
                Some(place) => self.find_again(place, &share).await,
                None if now.emptied_count > share.recovery_count => Ok(None),
                None => self.find_in_group(&share).await,
            };
            match found {
                Ok(Some(offset)) => {
                    self.remember(vec![StoredShare {
                        offset,
                        recovery_count: now.count,
                        ..share.clone()
                    }]);
                    self.forget(&share);
                }
                Ok(None) => self.lose(&share),
                Err(_) => {}
            }
        };
        stream::iter(shares)
            .for_each_concurrent(PROBES_AT_ONCE, checking)
            .await;
    }

    fn forget(&self, share: &StoredShare) {
        self.delete_later(self.shares.locked().remove(share));
    }

    fn lose(self: &Arc<Self>, share: &StoredShare) {
        let lost = match &share.place {
            Some(place) => Lost::Topic(&place.topic),
            None => Lost::ConsumerGroup(&share.group),
        };
        self.note_torn(share.transaction.unwrap_or_default(), lost);
        let (tenure, row) = (Arc::clone(self), self.shares.locked().remove(share));
        self.spawn(sleep(LOST_ROW_LIFETIME).map(move |()| tenure.delete_later(row)));
    }

    /// `None` unless the consumer group has applied the share.
    async fn find_in_group(&self, share: &StoredShare) -> Result<Option<i64>, Error> {
        let (id, groups) = (
            share.transaction.unwrap_or_default(),
            &self.host.consumer_groups,
        );
        let is_kept = groups.has_ended_stage(id, &share.group, share.stage);
        Ok(is_kept.boxed().await?.then_some(share.offset))
    }

    /// The new offset of a share whose old one is lost. The survivor may have moved it behind the gap, or still have its stage.
    async fn find_again(
        &self,
        place: &SharePlace,
        share: &StoredShare,
    ) -> Result<Option<i64>, Error> {
        // Without a number, nothing proves that a stage has all its batches.
        if share.stage == 0 {
            return Ok(None);
        }
        let _pass = self.host.gate.enter().await;
        let id = share.transaction.unwrap_or_default();
        let publishing = self.host.participants.publish(id, place, share.stage);
        Ok(match publishing.boxed().await? {
            Published::At { base_offset, .. } => Some(base_offset),
            Published::Unknown | Published::TopicDeleted => None,
        })
    }

    /// Where the loss begins that includes this share; [`i64::MAX`] if the recovery has kept it.
    async fn lost_from(
        &self,
        place: &SharePlace,
        share: &StoredShare,
        now: PartitionRecovery,
    ) -> Result<i64, Error> {
        let (offset, id) = (
            share.offset,
            PartitionId::new(place.topic_id, place.partition),
        );
        let fetch = Question::Fetch(Fetch {
            offset,
            bytes_max: 1,
        });
        let error = match self.host.reader.ask_log(&place.topic, id, fetch).await {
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
            let is_emptied = now.emptied_count > share.recovery_count;
            return Ok(if is_emptied { 0 } else { i64::MAX });
        }
        let is_uploaded = error.is_loading() || error.reason() == ErrorReason::TierUnavailable;
        is_uploaded.then_some(i64::MAX).ok_or(error)
    }
}

/// `None` if the topic is deleted, or if this node does not know it yet.
fn recovery_of(catalog: &Catalog, share: &StoredShare) -> Option<PartitionRecovery> {
    match &share.place {
        Some(place) => recovery(catalog, place),
        None => group_recovery(catalog, &share.group),
    }
}

fn is_unchecked(catalog: &Catalog, share: &StoredShare) -> bool {
    recovery_of(catalog, share).is_none_or(|it| it.count > share.recovery_count)
}
