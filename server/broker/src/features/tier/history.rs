//! Notices that another cluster writes to the folder of this one, as a clone from a disk snapshot does.
//!
//! Only committed records are uploaded. So an object beyond the end of the log is of another history, and so is an uncommitted one
//! that no put of this cluster explains. The finder leaves an object in the store, which keeps both clusters from deleting.

use std::{sync::Mutex, time::Duration};

use kelda_machine::partition::{Partition, tier::Found};
use kelda_proto::internal::v1::catalog_command::Command;
use kelda_tier::{StoreError, names};
use kelda_types::lock::Locked as _;
use tokio::{sync::Semaphore, time::sleep};

use super::{Tier, listing::Listing};
use crate::log::Log;

const RETRY: Duration = Duration::from_secs(10);
const CONFLICT_TEXT: &[u8] = b"Two Kelda clusters have written to this folder. While this object exists, neither deletes anything here.\n";

/// What a replica knows of its cluster's puts.
#[derive(Default)]
struct Own {
    /// The last term in which this node has led.
    term: u64,
    /// The puts that were abandoned until then, or by this node since, end at this offset or before.
    abandoned_end: u64,
    /// The last term whose survey has begun.
    surveyed_term: u64,
}

/// How far the objects of a listing reach.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reach {
    /// Of the replica, before the listing.
    term: u64,
    generation: u64,
    /// Of the segments of that generation.
    end: u64,
    /// Of those of them that the log has passed over.
    uncommitted_end: u64,
    /// Whether an object is of a cluster that was recovered from this one, or has adopted the store.
    has_successor: bool,
}

impl Reach {
    pub(super) fn new(term: u64, generation: u64) -> Self {
        Self {
            term,
            generation,
            end: 0,
            uncommitted_end: 0,
            has_successor: false,
        }
    }

    pub(super) fn note(&mut self, found: &Found, is_passed_over: bool) {
        // The lower half counts the forced recoveries of this cluster.
        self.has_successor |= found.generation >> 32 > self.generation >> 32;
        if found.generation == self.generation && !found.is_page {
            self.end = self.end.max(found.end_offset);
            if is_passed_over {
                self.uncommitted_end = self.uncommitted_end.max(found.end_offset);
            }
        }
    }

    fn exceeds(&self, log: &Log) -> bool {
        self.has_successor || self.end > log.end() || self.uncommitted_end > log.abandoned_end()
    }

    /// Reports another history, if the listing proves one. Returns whether this node could tell, or need not.
    pub(super) async fn judge(self, log: &Log) -> Result<bool, StoreError> {
        let (tier, group) = (log.tier(), log.raft_group.group());
        // A later leader may have put these objects, and makes its own survey.
        if !self.exceeds(log) || group.term() != self.term {
            return Ok(true);
        }
        // This command has no effect, and brings the catalog of this node up to date.
        let known = tier.catalog.view().tier().clone();
        let has_generation = || {
            tier.place(log)
                .is_some_and(|it| it.generation == self.generation)
        };
        let is_current = tier.commit(Command::PinTier(known.marker)).await && has_generation();
        if !is_current || !group.confirm_lead().await || group.term() != self.term {
            return Ok(is_current && !log.may_lead());
        }
        let _turn = tier.announced.lock().await;
        if !has_generation() {
            return Ok(false);
        }
        if self.exceeds(log) {
            tracing::error!(
                topic = log.topic,
                partition = log.number.0,
                "the store has objects that another cluster has written, so none is deleted: run kelda doctor"
            );
            tier.put_conflict().await?;
        }
        Ok(true)
    }
}

impl Log {
    fn end(&self) -> u64 {
        self.raft_group.with_state(Partition::next_offset).0
    }

    /// An uncommitted object up to this offset may be of this cluster. A new leader must call it at once, since it rises with the log.
    pub(super) fn abandoned_end(&self) -> u64 {
        let term = self.raft_group.group().term();
        let mut own = self.state::<Mutex<Own>>().locked();
        if own.term != term && self.may_lead() {
            (own.term, own.abandoned_end) = (term, self.end());
        }
        own.abandoned_end
    }

    pub(super) fn raise_abandoned_end(&self) {
        self.state::<Mutex<Own>>().locked().abandoned_end = self.end();
    }

    /// Whether this leader should make its [`survey`] now. Each term has one.
    pub(super) fn begin_survey(&self) -> bool {
        self.abandoned_end();
        let mut own = self.state::<Mutex<Own>>().locked();
        let is_due = own.surveyed_term != own.term && self.tier().is_verified();
        if is_due {
            own.surveyed_term = own.term;
        }
        is_due && self.tier().catalog.view().tier().is_pinned
    }
}

/// Looks for objects beyond the log. A sweep does so too, but a clone may delete a topic before its first one.
pub(super) async fn survey(log: &Log, turns: &Semaphore) {
    let term = log.raft_group.group().term();
    while log.may_lead() && log.raft_group.group().term() == term {
        let turn = turns.acquire().await;
        if look(log, term).await == Ok(true) {
            return;
        }
        drop(turn);
        sleep(RETRY).await;
    }
}

/// As [`Reach::judge`].
async fn look(log: &Log, term: u64) -> Result<bool, StoreError> {
    let Some(place) = log.tier().place(log) else {
        return Ok(true);
    };
    let (folder, mut reach) = (place.folder(), Reach::new(term, place.generation));
    let uploaded_end = log.raft_group.view().tier.uploaded_end;
    let mut listing = Listing::new(log.tier(), &folder, uploaded_end.0);
    while let Some(objects) = listing.next().await? {
        for (found, _) in &objects {
            reach.note(found, false);
        }
    }
    reach.judge(log).await
}

impl Tier {
    pub(super) async fn has_conflict(&self) -> Result<bool, StoreError> {
        let name = names::conflict(&self.catalog.view().tier().root);
        self.has(name).await
    }

    pub(super) async fn put_conflict(&self) -> Result<(), StoreError> {
        let name = names::conflict(&self.catalog.view().tier().root);
        self.put_note(name, CONFLICT_TEXT).await?;
        self.request_probe();
        Ok(())
    }

    /// Must come before each deletion of records, since the other cluster may have found the conflict.
    pub(super) async fn check_no_conflict(&self) -> Result<(), StoreError> {
        self.wait_for_objection().await?;
        if self.has_conflict().await? {
            self.request_probe();
            let text = "another cluster has written to the same folder of the store";
            return Err(StoreError::Failed(text.to_owned()));
        }
        Ok(())
    }
}
