//! The transactions that have not ended: a handle for the owner of each, and a list for operators.

use std::{
    cmp::Reverse,
    sync::{Arc, Weak, atomic::Ordering::Relaxed},
};

use kelda_machine::transaction::{Step, format_id};
use kelda_proto::{
    internal::v1::{TransactionId, TransactionSummary},
    v1::{ListTransactionsResponse, TransactionInfo, TransactionState},
};
use kelda_types::lock::Locked as _;
use tokio::sync::watch;

use super::{Tenure, gate::Pass};
use crate::{Error, tenure::ASK_AGAIN};

/// Most transactions in a list.
pub(crate) const LISTED_MAX: usize = 1000;
/// Most topics in a summary, and most consumer groups.
pub(super) const NAMES_MAX: usize = 16;

/// A tenure keeps this for each transaction.
pub(super) struct Entry {
    pub(super) summary: TransactionSummary,
    /// It sends nothing: its receivers wake when it is dropped.
    end: watch::Sender<()>,
}

impl Entry {
    pub(super) fn new(summary: TransactionSummary) -> Self {
        Self {
            summary: shortened(summary),
            end: watch::Sender::default(),
        }
    }

    pub(super) fn age_ms(&self, now_ms: i64) -> i64 {
        now_ms.saturating_sub(self.summary.begin_time_ms).max(0)
    }
}

fn shortened(mut summary: TransactionSummary) -> TransactionSummary {
    for names in [&mut summary.topics, &mut summary.groups] {
        names.sort_unstable();
        names.dedup();
        names.truncate(NAMES_MAX);
    }
    summary
}

/// Owns a transaction. If it is dropped before the commit, the transaction is aborted.
pub(crate) struct Open {
    pub(super) tenure: Weak<Tenure>,
    id: TransactionId,
    pub(super) pass: Option<Pass>,
}

impl Open {
    pub(super) fn new(tenure: &Arc<Tenure>, id: TransactionId) -> Self {
        Self {
            tenure: Arc::downgrade(tenure),
            id,
            pass: None,
        }
    }

    pub(crate) fn id(&self) -> TransactionId {
        self.id
    }

    /// Replaces its summary.
    pub(crate) fn describe(&self, summary: TransactionSummary) {
        if let Some(tenure) = self.tenure.upgrade()
            && let Some(entry) = tenure.running.locked().get_mut(self.id)
        {
            entry.summary = shortened(summary);
        }
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        let Some(tenure) = self.tenure.upgrade() else {
            return;
        };
        let mut running = tenure.running.locked();
        if running.abort(self.id) {
            // At the end of a tenure, the next one may adopt it.
            if !tenure.ended.is_cancelled() {
                tenure.host.metrics.aborted.fetch_add(1, Relaxed);
            }
        } else if running.step(self.id).is_some() {
            // Nobody drives it any more, as after a panic. The next tenure finds out from the rows whether it has committed.
            tenure.ended.cancel();
        }
    }
}

impl Tenure {
    /// Begins a transaction. From now on, participants that ask about it are told to wait.
    pub(crate) fn begin(self: &Arc<Self>, summary: TransactionSummary) -> Open {
        let entry = Entry::new(summary);
        Open::new(self, self.running.locked().begin(entry))
    }

    /// Continues an undecided transaction of an earlier tenure. Only safe in [`Resident::start`](super::Resident::start).
    pub(crate) fn adopt(self: &Arc<Self>, id: TransactionId, summary: TransactionSummary) -> Open {
        self.running.locked().adopt(id, Entry::new(summary));
        Open::new(self, id)
    }

    /// Waits until a transaction is aborted, or all of it is visible.
    pub(crate) async fn ended(&self, id: TransactionId) -> Result<(), Error> {
        let end = self
            .running
            .locked()
            .get_mut(id)
            .map(|it| it.end.subscribe());
        if let Some(mut end) = end {
            self.ended.run_until_cancelled(end.changed()).await;
        }
        self.is_held().then_some(()).ok_or(ASK_AGAIN)
    }

    /// The transactions that may have committed a change of this row, with records for one partition of this topic.
    pub(crate) fn commits_of(&self, row: &[u8], topic: &str) -> Vec<TransactionId> {
        let may_be = |it: &TransactionSummary| match &it.changed_row {
            Some(changed) => changed == row,
            None => it.partition_count == 1 && it.groups.is_empty() && it.topics == [topic],
        };
        let running = self.running.locked();
        let found = running
            .iter()
            .filter(|(_, step, it)| *step != Step::Stage && may_be(&it.summary));
        found.map(|(id, ..)| id).collect()
    }

    pub(super) fn list(&self, age_ms_min: i64, unchecked_count: i64) -> ListTransactionsResponse {
        let (now_ms, running) = (self.now_ms(), self.running.locked());
        let mut old: Vec<_> = running
            .iter()
            .filter(|(.., it)| it.age_ms(now_ms) >= age_ms_min)
            .collect();
        old.sort_by_key(|(.., it)| Reverse(it.age_ms(now_ms)));
        let listed = old.iter().take(LISTED_MAX).map(|&(id, step, entry)| {
            let summary = entry.summary.clone();
            TransactionInfo {
                transaction_id: format_id(id),
                state: state_of(step).into(),
                age_ms: entry.age_ms(now_ms),
                timeout_ms: summary.timeout_ms,
                principal: summary.principal,
                transactional_id: summary.transactional_id,
                topics: summary.topics,
                groups: summary.groups,
                partition_count: summary.partition_count,
            }
        });
        let mut states = running.iter().map(|(_, step, _)| state_of(step));
        let quiet_ms = match states.any(|it| it == TransactionState::Committing) {
            true => 0,
            false => self.last_commit.locked().elapsed().as_millis() as i64,
        };
        ListTransactionsResponse {
            quiet_ms: Some(quiet_ms),
            transactions: listed.collect(),
            total_count: old.len() as i64,
            unavailable_partitions: Vec::new(),
            unchecked_count,
            torn_transactions: self.list_torn(),
        }
    }
}

pub(super) fn state_of(step: Step) -> TransactionState {
    match step {
        Step::Stage | Step::Decide => TransactionState::Open,
        _ => TransactionState::Committing,
    }
}
