//! Takes a staged transaction to its end, in a task that no caller can cancel. After the decision, nothing can refuse it.

use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use futures::future::join_all;
use kelda_machine::{
    catalog::Catalog,
    protocol::FOURTH,
    transaction::{RowChange, Step, decision_key, format_id, outcome_key},
};
use kelda_proto::{
    internal::v1::{StoredDecision, StoredOutcome, StoredShare, TransactionId, TransactionStages},
    v1::{TransactAppendResult, TransactResponse},
};
use kelda_types::lock::Locked as _;
use prost::Message as _;
use tokio::{
    sync::oneshot,
    time::{Instant, sleep, timeout},
};

use super::{
    Open, Tenure,
    keys::Claim,
    open::Entry,
    results::{self, Starts},
    torn::{Lost, group_recovery, recovery, recovery_count},
};
use crate::{Error, TransactionError, timing::POLL_INTERVAL, transactions::participant::Published};

/// How long a caller waits for the decision and the publishes.
const VISIBLE_TIMEOUT: Duration = Duration::from_secs(8);
/// Longest pause between two attempts to publish.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The gateway knows whether its request can be repeated, and corrects that.
pub(super) const UNKNOWN: TransactionError = TransactionError::OutcomeUnknown {
    is_repeatable: true,
};

type Outcome = Result<TransactResponse, Error>;

/// A transaction whose shares are all staged.
pub(super) struct Commit {
    pub(super) open: Open,
    pub(super) stages: TransactionStages,
    /// See [`results::relative`].
    pub(super) appends: Vec<TransactAppendResult>,
    pub(super) claim: Option<Claim>,
}

/// A commit that has started.
pub(super) struct Committing(oneshot::Receiver<Outcome>);

impl Committing {
    pub(super) async fn wait(self) -> Outcome {
        let outcome = timeout(VISIBLE_TIMEOUT, self.0).await;
        outcome.ok().and_then(Result::ok).ok_or(UNKNOWN)?
    }
}

impl Open {
    /// Starts the commit at once. Its decision also makes the changes `with`. The future waits until all is visible.
    pub(crate) fn commit(
        self,
        stages: TransactionStages,
        with: Vec<RowChange>,
    ) -> impl Future<Output = Result<(), Error>> + Send + 'static {
        let tenure = self.tenure.upgrade();
        let commit = Commit {
            open: self,
            stages,
            appends: Vec::new(),
            claim: None,
        };
        let committing = tenure.map(|it| commit.start(&it, with));
        async move { committing.ok_or(UNKNOWN)?.wait().await.map(drop) }
    }
}

impl Tenure {
    /// Finishes a transaction that an earlier tenure has decided.
    pub(super) fn resume(self: &Arc<Self>, decision: StoredDecision) {
        let id = decision.transaction.unwrap_or_default();
        let entry = Entry::new(decision.summary.unwrap_or_default());
        self.running.locked().resume(id, entry);
        let mut open = Open::new(self, id);
        open.pass = Some(self.host.gate.enter_at_once());
        let commit = Commit {
            open,
            stages: decision.stages.unwrap_or_default(),
            appends: decision.appends,
            claim: decision.key.and_then(|key| self.try_claim(&key).ok()),
        };
        commit.start(self, Vec::new());
    }
}

impl Commit {
    pub(super) fn start(self, tenure: &Arc<Tenure>, with: Vec<RowChange>) -> Committing {
        let (caller, outcome) = oneshot::channel();
        tenure.spawn(self.drive(Arc::clone(tenure), with, caller));
        Committing(outcome)
    }

    async fn drive(
        mut self,
        tenure: Arc<Tenure>,
        with: Vec<RowChange>,
        caller: oneshot::Sender<Outcome>,
    ) {
        let (id, mut starts) = (self.open.id(), Starts::new());
        let mut recoveries = tenure.recoveries_of(&self.stages);
        let mut next = tenure.running.locked().step(id);
        while let Some(step) = next {
            if step == Step::PublishPartitions && self.open.pass.is_none() {
                self.open.pass = Some(tenure.host.gate.enter().await);
            }
            match step {
                Step::Stage => {}
                Step::Decide => {
                    self.note_recoveries(&tenure.host.lookup.catalog());
                    if let Err(error) = self.decide(&tenure, &with).await {
                        let _ = caller.send(Err(error));
                        return;
                    }
                }
                Step::PublishPartitions => starts = self.publish_partitions(&tenure, None).await,
                Step::PublishGroups => {
                    let mut shares = self.publish_groups(&tenure, &starts).await;
                    // A forced recovery may have undone one publish while another waited.
                    while tenure.recoveries_of(&self.stages) > recoveries {
                        recoveries = tenure.recoveries_of(&self.stages);
                        let again = self.publish_partitions(&tenure, Some(&starts)).await;
                        starts.extend(again);
                    }
                    // A transaction with one share is kept or lost whole.
                    if self.stages.partitions.len() + self.stages.groups.len() > 1 {
                        shares.extend(self.published_records(&tenure, &starts));
                        tenure.remember(shares);
                    }
                    self.open.pass = None;
                    *tenure.last_commit.locked() = Instant::now();
                }
                Step::DeleteRow => return self.finish(&tenure, &starts, caller).await,
            }
            next = tenure.running.locked().advance(id);
        }
    }

    /// Only the partitions of Kelda's own transactions have noted this when they were staged.
    fn note_recoveries(&mut self, catalog: &Catalog) {
        if catalog.protocol() < FOURTH {
            return;
        }
        for receipt in &mut self.stages.groups {
            receipt.recovery_count = group_recovery(catalog, &receipt.group).map(|it| it.count);
        }
        for receipt in self.stages.partitions.iter_mut().filter(|it| it.stage == 0) {
            receipt.recovery_count = receipt.place.as_ref().map(|it| recovery_count(catalog, it));
        }
    }

    async fn decide(&self, tenure: &Tenure, with: &[RowChange]) -> Result<(), Error> {
        let (id, metrics) = (self.open.id(), &tenure.host.metrics);
        let changed_row = (tenure.host.lookup.catalog().protocol() >= FOURTH)
            .then(|| with.first().map(|it| it.key().clone()).unwrap_or_default());
        let summary = tenure.running.locked().get_mut(id).map(|it| {
            it.summary.changed_row = changed_row;
            it.summary.clone()
        });
        let mut decision = StoredDecision {
            transaction: Some(id),
            stages: Some(self.stages.clone()),
            summary,
            ..StoredDecision::default()
        };
        if let Some(claim) = &self.claim {
            (decision.key, decision.appends) = (Some(claim.key.clone()), self.appends.clone());
        }
        let row = RowChange::put(decision_key(id), decision.encode_to_vec());
        match tenure.write_when_it_fits([with, &[row]].concat()).await {
            Ok(()) => {
                metrics.committed.fetch_add(1, Relaxed);
                Ok(())
            }
            Err(error @ Error::Transaction(TransactionError::RowChanged)) => {
                tenure.running.locked().refuse(id);
                metrics.aborted.fetch_add(1, Relaxed);
                tenure.discard(id, &self.stages).await;
                Err(error)
            }
            Err(_) => Err(UNKNOWN.into()),
        }
    }

    /// Publishes all stages, or only those that were published before.
    async fn publish_partitions(&self, tenure: &Tenure, before: Option<&Starts>) -> Starts {
        let (id, participants) = (self.open.id(), &tenure.host.participants);
        let publishing = self.stages.partitions.iter().map(|receipt| async move {
            let place = receipt.place.as_ref()?;
            if before.is_some_and(|it| !it.contains_key(&(place.topic_id, place.partition))) {
                return None;
            }
            match until_done(id, || participants.publish(id, place, receipt.stage)).await {
                Published::At {
                    base_offset,
                    append_time_ms,
                } => Some((
                    (place.topic_id, place.partition),
                    (base_offset, append_time_ms),
                )),
                Published::Unknown if !tenure.was_recovered(receipt) => None,
                Published::Unknown | Published::TopicDeleted => {
                    tenure.note_torn(id, Lost::Topic(&place.topic));
                    None
                }
            }
        });
        join_all(publishing).await.into_iter().flatten().collect()
    }

    fn published_records(&self, tenure: &Tenure, starts: &Starts) -> Vec<StoredShare> {
        let catalog = tenure.host.lookup.catalog();
        let receipts = self.stages.partitions.iter();
        let with_records = receipts.filter(|it| it.recovery_count.is_some());
        let shares = with_records.filter_map(|receipt| {
            let place = receipt.place.as_ref()?;
            Some(StoredShare {
                transaction: Some(self.open.id()),
                offset: starts.get(&(place.topic_id, place.partition))?.0,
                recovery_count: recovery(&catalog, place)?.count,
                place: Some(place.clone()),
                stage: receipt.stage,
                ..StoredShare::default()
            })
        });
        shares.collect()
    }

    async fn publish_groups(&self, tenure: &Tenure, starts: &Starts) -> Vec<StoredShare> {
        let (id, groups) = (self.open.id(), &tenure.host.consumer_groups);
        // Only the claim of a unique job uses it, whose transaction has one record.
        let job = starts
            .first_key_value()
            .map(|((_, partition), (offset, _))| (*partition, *offset));
        let publishing = self.stages.groups.iter().map(|receipt| async move {
            let stage = until_done(id, || {
                groups.publish(id, &receipt.group, receipt.stage, job)
            })
            .await;
            let now = group_recovery(&tenure.host.lookup.catalog(), &receipt.group);
            let counts = receipt.recovery_count.zip(now);
            let was_recovered = counts.is_some_and(|(count, now)| now.count > count);
            if stage.is_none_or(|it| it == 0 && was_recovered) {
                tenure.note_torn(id, Lost::ConsumerGroup(&receipt.group));
            }
            Some(StoredShare {
                transaction: Some(id),
                stage: stage.filter(|it| *it != 0)?,
                recovery_count: receipt.recovery_count?,
                group: receipt.group.clone(),
                ..StoredShare::default()
            })
        });
        join_all(publishing).await.into_iter().flatten().collect()
    }

    /// Answers the caller, and deletes the decision. The outcome of a key takes its place in the same write.
    async fn finish(self, tenure: &Tenure, starts: &Starts, caller: oneshot::Sender<Outcome>) {
        let id = self.open.id();
        let response = TransactResponse {
            appends: results::absolute(self.appends, starts),
            duplicate: false,
            transaction_id: format_id(id),
        };
        let Some(claim) = self.claim else {
            let _ = caller.send(Ok(response));
            return tenure.delete_later(decision_key(id));
        };
        let _ = caller.send(Ok(response.clone()));
        let outcome = StoredOutcome {
            key: Some(claim.key.clone()),
            end_time_ms: tenure.now_ms(),
            response: Some(response),
            failed: None,
        };
        let changes = vec![
            RowChange::delete(decision_key(id)),
            RowChange::put(outcome_key(&claim.key.hash), outcome.encode_to_vec()),
        ];
        if tenure.write_when_it_fits(changes).await.is_ok() {
            tenure.keys.keep(&outcome, outcome.end_time_ms);
        }
    }
}

/// Repeats a publish for as long as the tenure lasts.
async fn until_done<T, F: Future<Output = Result<T, Error>>>(
    id: TransactionId,
    publish: impl Fn() -> F,
) -> T {
    let mut pause = POLL_INTERVAL;
    loop {
        match publish().await {
            Ok(done) => return done,
            // Once, when it has lasted for longer than a change of the leader.
            Err(error) if (PAUSE_MAX / 2..PAUSE_MAX).contains(&pause) => {
                tracing::warn!(transaction = format_id(id), %error, "cannot publish a committed transaction yet");
            }
            Err(_) => {}
        }
        sleep(pause).await;
        pause = PAUSE_MAX.min(2 * pause);
    }
}
