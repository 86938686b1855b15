//! Takes a transaction up to its decision: stages all shares at once, and starts over after a conflict.

use std::{
    collections::BTreeSet,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use futures::future::{join, join_all};
use kelda_machine::{
    catalog::Catalog,
    protocol::FOURTH,
    table,
    transaction::{RowChange, outcome_key},
};
use kelda_proto::{
    internal::v1::{
        FailedCondition, GroupReceipt, PartitionReceipt, PartitionShare, StoredOutcome,
        TransactionId, TransactionKey, TransactionPlan, TransactionStages, TransactionSummary,
        share_condition::Demand,
    },
    v1::{ErrorReason, TransactResponse},
};
use prost::Message as _;
use tokio::{
    sync::oneshot,
    time::{Instant, sleep, timeout, timeout_at},
};

use super::{
    Open, Tenure, commit::Commit, results, room::Taken, rows::FULL, tenure::decode,
    torn::recovery_count,
};
use crate::{Error, TableError, TransactionError, contract::offset, random, tenure::ASK_AGAIN};

/// A transaction that is not staged by then is aborted.
pub(crate) const STAGE_TIMEOUT: Duration = Duration::from_secs(10);
/// Conflicts are retried for so long: a client with the usual deadline of 10 seconds still hears that nothing has happened.
const CONFLICT_TIMEOUT: Duration = Duration::from_secs(8);
/// The pause after a conflict is random, below a bound that doubles from the first of these to the second.
const BACKOFF_MS: (u64, u64) = (4, 256);
/// A participant that does not take an abort in this time asks for it later.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(1);
/// A transaction counts for so much memory beside its plan.
const TASK_BYTES: usize = 16 << 10;
/// No transaction begins unless so much of the table is free for the decisions of those that have begun.
const SPARE_BYTES: usize = 2 << 20;

impl Tenure {
    /// Runs a transaction, whose decision also makes the changes `with`. Any error but an unknown outcome means that nothing has
    /// happened. If the caller leaves, the transaction still ends: aborted before its decision, and published after it.
    pub(crate) async fn run(
        self: &Arc<Self>,
        mut plan: TransactionPlan,
        with: Vec<RowChange>,
    ) -> Result<TransactResponse, Error> {
        let (began, appends) = (Instant::now(), results::relative(&plan.partitions));
        let mut claim = None;
        if let Some(key) = plan.key.take() {
            let claim = claim.insert(self.claim(key).await?);
            if let Some(response) = self.recall(claim)? {
                return Ok(response);
            }
            claim.reserve(&appends)?;
        }
        let room = timeout_at(began + STAGE_TIMEOUT, self.take_room(&plan)).await;
        let room = room.map_err(|_| TransactionError::TimedOut)??;
        let (tenure, (caller, staged)) = (Arc::clone(self), oneshot::channel());
        self.spawn(async move {
            let _room = room;
            let mut staged = tenure.stage(&plan, began, || caller.is_closed()).await;
            if let Some(claim) = &claim {
                staged = tenure.fence(&claim.key, &plan, staged).await;
            }
            let commit = |(open, stages)| {
                Commit {
                    open,
                    stages,
                    appends,
                    claim,
                }
                .start(&tenure, with)
            };
            let _ = caller.send(staged.map(commit));
        });
        // Without a message, the tenure has ended before the decision, and the next one may try.
        staged.await.map_err(|_| ASK_AGAIN)??.wait().await
    }

    async fn take_room(&self, plan: &TransactionPlan) -> Result<Taken, Error> {
        if self.table.table().bytes() + SPARE_BYTES > table::BYTES_MAX {
            return Err(FULL);
        }
        let bytes = plan.encoded_len() + TASK_BYTES;
        let room = self.host.room.take(&plan.principal, bytes).await;
        room.map_err(|_| Error::NotReady)
    }

    async fn stage(
        self: &Arc<Self>,
        plan: &TransactionPlan,
        began: Instant,
        is_abandoned: impl Fn() -> bool,
    ) -> Result<(Open, TransactionStages), Error> {
        let (begin_time_ms, mut backoff_ms) = (self.now_ms(), BACKOFF_MS.0);
        // A duplicate job is ordinary, and its aborted bytes would stay on the disk. So its record waits for the claim.
        let has_claim = plan.groups.iter().any(|it| it.claim.is_some());
        // So is a failed condition, so the records for other partitions wait for the conditions.
        let tested =
            (0..plan.partitions.len()).filter(|at| !plan.partitions[*at].conditions.is_empty());
        let mut contended =
            Some(BTreeSet::from_iter(tested)).filter(|it| has_claim || !it.is_empty());
        let mut stages = unnumbered(plan, &self.host.lookup.catalog());
        loop {
            // Each attempt has its own id, so the late abort of one cannot hit the next.
            let mut open = self.begin(summary(plan, begin_time_ms));
            // It must not wait at the gate with its lock: a pause waits for the publishes that need that lock.
            if plan.partitions.iter().any(locks_end) {
                open.pass = Some(self.host.gate.enter().await);
            }
            let id = open.id();
            let error = match timeout_at(
                began + STAGE_TIMEOUT,
                self.stage_once(id, plan, &mut stages, &mut contended),
            )
            .await
            {
                Ok(Ok(())) if !is_abandoned() => return Ok((open, stages)),
                Ok(Err(error)) => error,
                Ok(Ok(())) | Err(_) => TransactionError::TimedOut.into(),
            };
            drop(open);
            self.discard(id, &stages).await;
            if !is_conflict(&error) || is_abandoned() || began.elapsed() >= CONFLICT_TIMEOUT {
                return Err(error);
            }
            self.host.metrics.conflicts.fetch_add(1, Relaxed);
            sleep(Duration::from_millis(random()? % backoff_ms)).await;
            backoff_ms = BACKOFF_MS.1.min(2 * backoff_ms);
        }
    }

    /// Makes a failed condition final for all attempts with this key and these items, since an earlier one may still be on its way.
    /// The refusal is an outcome under another key, so that the request's own stays free for other items.
    async fn fence(
        &self,
        key: &TransactionKey,
        plan: &TransactionPlan,
        staged: Result<(Open, TransactionStages), Error>,
    ) -> Result<(Open, TransactionStages), Error> {
        let hash = [&key.hash[..], &key.fingerprint.to_be_bytes()].concat();
        let row = outcome_key(&hash);
        match (staged, self.row(&row)) {
            (Ok((open, stages)), Some(refusal)) => {
                let id = open.id();
                drop(open);
                self.discard(id, &stages).await;
                Err(refused_before(
                    plan,
                    decode::<StoredOutcome>(&refusal)?.failed,
                ))
            }
            (Err(error), None) if let Some(failed) = may_hold_later(&error, plan) => {
                let is_known = self.host.lookup.catalog().protocol() >= FOURTH;
                let outcome = StoredOutcome {
                    key: Some(TransactionKey {
                        hash: hash.into(),
                        ..*key
                    }),
                    end_time_ms: self.now_ms(),
                    response: Some(TransactResponse::default()),
                    failed: is_known.then_some(failed),
                };
                let put = RowChange::put(row, outcome.encode_to_vec());
                self.write_when_it_fits(vec![put]).await?;
                self.keys.keep(&outcome, outcome.end_time_ms);
                Err(error)
            }
            (staged, _) => staged,
        }
    }

    /// Waits for all participants even after a refusal, or an abort could overtake its stage.
    ///
    /// Once it is set, `contended` has the indexes of the shares that have conditions or have met a lock. The others then wait for these and
    /// for the input, or each attempt would leave another aborted copy of their records on disk.
    async fn stage_once(
        &self,
        id: TransactionId,
        plan: &TransactionPlan,
        stages: &mut TransactionStages,
        contended: &mut Option<BTreeSet<usize>>,
    ) -> Result<(), Error> {
        let is_first = |at: &usize| contended.as_ref().is_none_or(|it| it.contains(at));
        let (first, rest) = (0..plan.partitions.len()).partition(is_first);
        let contended = contended.get_or_insert_default();
        let host = &self.host;
        let groups = join_all(
            plan.groups
                .iter()
                .map(|it| host.consumer_groups.stage(id, it, &plan.principal)),
        );
        let partitions = self.stage_partitions(id, plan, first, stages, contended);
        let (groups, partitions) = join(groups, partitions).await;
        // The input first: the repeat of a committed transaction must hear that it is settled, though its conditions fail too.
        for (receipt, number) in stages.groups.iter_mut().zip(numbers(groups)?) {
            receipt.stage = number;
        }
        partitions?;
        self.stage_partitions(id, plan, rest, stages, contended)
            .await
    }

    async fn stage_partitions(
        &self,
        id: TransactionId,
        plan: &TransactionPlan,
        indexes: Vec<usize>,
        stages: &mut TransactionStages,
        contended: &mut BTreeSet<usize>,
    ) -> Result<(), Error> {
        let stage = |at: &usize| self.host.participants.stage(id, &plan.partitions[*at]);
        let staged = join_all(indexes.iter().map(stage)).await;
        for (at, result) in indexes.iter().zip(&staged) {
            contended.extend(result.as_ref().is_err_and(is_conflict).then_some(*at));
        }
        for (at, number) in indexes.into_iter().zip(numbers(staged)?) {
            stages.partitions[at].stage = number;
        }
        Ok(())
    }

    /// Tells the participants of an aborted transaction to drop their stages.
    pub(crate) async fn discard(&self, id: TransactionId, stages: &TransactionStages) {
        let host = &self.host;
        let places = stages.partitions.iter().filter_map(|it| it.place.as_ref());
        let partitions = join_all(places.map(|it| host.participants.discard(id, it)));
        let groups = join_all(
            stages
                .groups
                .iter()
                .map(|it| host.consumer_groups.discard(id, &it.group)),
        );
        let _ = timeout(DISCARD_TIMEOUT, join(partitions, groups)).await;
    }
}

fn locks_end(share: &PartitionShare) -> bool {
    let mut demands = share.conditions.iter().map(|it| &it.demand);
    share.ordered || demands.any(|it| matches!(it, Some(Demand::EndOffset(_))))
}

fn is_conflict(error: &Error) -> bool {
    error.reason() == ErrorReason::TransactionConflict
}

/// The failed condition that an error names, if later writes can make it true. Offsets and revisions only rise.
fn may_hold_later(error: &Error, plan: &TransactionPlan) -> Option<FailedCondition> {
    let (reply, item) = (error.reply(), error.item());
    let mut conditions = plan.partitions.iter().flat_map(|it| &it.conditions);
    let failed = conditions.find(|it| item == Some(format!("conditions[{}]", it.item)))?;
    let found_revision = reply.get("revision");
    let may_hold = match (error.reason(), failed.demand?) {
        (ErrorReason::ExpectedOffsetMismatch, Demand::EndOffset(wanted)) => {
            reply.get("next_offset") < Some(wanted)
        }
        (ErrorReason::RevisionMismatch, Demand::KeyCondition(wanted)) => {
            wanted.revision.is_none() || found_revision < wanted.revision
        }
        _ => false,
    };
    may_hold.then_some(FailedCondition {
        item: failed.item,
        found_revision,
    })
}

/// The error of an attempt whose conditions hold too late. A refusal during an upgrade has not stored its condition.
fn refused_before(plan: &TransactionPlan, failed: Option<FailedCondition>) -> Error {
    let mut conditions = plan.partitions.iter().flat_map(|it| &it.conditions);
    let condition = conditions.find(|it| failed.is_none_or(|failed| failed.item == it.item));
    let error = Error::from(TableError::RefusedBefore {
        expected_offset: match condition.and_then(|it| it.demand) {
            Some(Demand::EndOffset(offset)) => Some(offset),
            _ => None,
        },
        revision: failed.and_then(|it| it.found_revision).map(offset),
        topic_id: None,
    });
    match failed {
        Some(failed) => error.in_item(format!("conditions[{}]", failed.item)),
        None => error,
    }
}

/// The numbers of all stages, or the refusal that another attempt is least likely to overcome.
fn numbers(staged: Vec<Result<u64, Error>>) -> Result<Vec<u64>, Error> {
    let errors = staged.iter().filter_map(|it| it.as_ref().err());
    match errors.min_by_key(|it| (it.retryable(), is_conflict(it))) {
        Some(error) => Err(error.clone()),
        None => staged.into_iter().collect(),
    }
}

fn unnumbered(plan: &TransactionPlan, catalog: &Catalog) -> TransactionStages {
    let partitions = plan.partitions.iter().map(|it| PartitionReceipt {
        place: it.place.clone(),
        stage: 0,
        recovery_count: (it.place.as_ref())
            .filter(|_| catalog.protocol() >= FOURTH && !it.batches.is_empty())
            .map(|place| recovery_count(catalog, place)),
    });
    let groups = plan.groups.iter().map(|it| GroupReceipt {
        group: it.group.clone(),
        ..GroupReceipt::default()
    });
    TransactionStages {
        partitions: partitions.collect(),
        groups: groups.collect(),
    }
}

fn summary(plan: &TransactionPlan, begin_time_ms: i64) -> TransactionSummary {
    let places = plan.partitions.iter().filter_map(|it| it.place.as_ref());
    TransactionSummary {
        begin_time_ms,
        timeout_ms: STAGE_TIMEOUT.as_millis() as i64,
        principal: plan.principal.clone(),
        transactional_id: String::new(),
        topics: places.map(|it| it.topic.clone()).collect(),
        groups: plan.groups.iter().map(|it| it.group.clone()).collect(),
        partition_count: plan.partitions.len() as i32,
        changed_row: None,
    }
}
