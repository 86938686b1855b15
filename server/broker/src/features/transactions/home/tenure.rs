//! A home while this node leads it: how it starts from its rows, and the calls that it serves.

use std::{
    any::Any,
    ops::Deref,
    sync::{Arc, Mutex},
};

use futures::future::BoxFuture;
use kelda_machine::transaction::{DECISIONS, Home, OUTCOMES, SHARES, Shares, Verdict};
use kelda_proto::internal::v1::{TransactionIds, home_request::Call, home_response::Answer};
use kelda_types::{PartitionNumber, lock::Locked as _};
use prost::Message;
use tokio::{sync::Notify, time::Instant};

use super::{Host, Replica, keys::KeyStore, open::Entry, rows::Queue, torn::Torn};
use crate::{
    Error,
    partition::Partition,
    random,
    tenure::{self, ASK_AGAIN, Leadership},
    transactions::homes::Answered,
};

/// A time in which this node alone decides the transactions of a home.
pub(crate) struct Tenure {
    leadership: Leadership,
    number: PartitionNumber,
    /// No other tenure has it.
    pub(crate) id: u64,
    pub(super) host: Arc<Host>,
    pub(super) running: Mutex<Home<Entry>>,
    /// When a transaction was last committing. The tenure before may have finished one just before this one began.
    pub(super) last_commit: Mutex<Instant>,
    pub(super) queue: Queue,
    pub(super) keys: KeyStore,
    pub(super) shares: Mutex<Shares>,
    pub(super) check_due: Notify,
    pub(super) torn: Mutex<Torn>,
    states: Mutex<Vec<Arc<dyn Any + Send + Sync>>>,
}

impl Deref for Tenure {
    type Target = Leadership;

    fn deref(&self) -> &Leadership {
        &self.leadership
    }
}

impl Tenure {
    pub(super) fn load(
        host: Arc<Host>,
        number: PartitionNumber,
        leadership: Leadership,
    ) -> Result<Arc<Self>, Error> {
        // Terms and indexes may repeat after a forced recovery, so they cannot name a tenure.
        let id = random()?;
        let running = Home::new(number.0.cast_unsigned(), id);
        let tenure = Arc::new(Self {
            leadership,
            number,
            id,
            host,
            running: Mutex::new(running),
            last_commit: Mutex::new(Instant::now()),
            queue: Queue::default(),
            keys: KeyStore::new(),
            shares: Mutex::default(),
            check_due: Notify::new(),
            torn: Mutex::default(),
            states: Mutex::default(),
        });
        let decisions = tenure
            .rows(&[DECISIONS])
            .into_iter()
            .map(|(_, row)| decode(&row));
        let decisions = decisions.collect::<Result<Vec<_>, _>>()?;
        let now_ms = tenure.now_ms();
        for (_, row) in tenure.rows(&[OUTCOMES]) {
            tenure.keys.keep(&decode(&row)?, now_ms);
        }
        for (_, row) in tenure.rows(&[SHARES]) {
            let evicted = tenure.shares.locked().insert(decode(&row)?);
            evicted.into_iter().for_each(|it| tenure.delete_later(it));
        }
        decisions.into_iter().for_each(|it| tenure.resume(it));
        tenure.spawn(Arc::clone(&tenure).write_rows());
        tenure.spawn(Arc::clone(&tenure).expire_keys());
        tenure.spawn(Arc::clone(&tenure).check_shares());
        for resident in &tenure.host.residents {
            Arc::clone(resident).start(&tenure);
        }
        Ok(tenure)
    }

    /// The tenure of a home that this node leads.
    pub(crate) async fn of(partition: &Partition) -> Result<Arc<Self>, Error> {
        let tenures = partition
            .machine::<Replica>()
            .and_then(|it| it.tenures.get());
        tenure::held(tenures.ok_or(ASK_AGAIN)?.clone()).await
    }

    pub(crate) fn number(&self) -> PartitionNumber {
        self.number
    }

    pub(crate) fn now_ms(&self) -> i64 {
        self.table.group().now_ms()
    }

    /// The memory of a resident for this tenure. It must not own the tenure, or neither would ever be freed.
    pub(crate) fn state<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        let mut states = self.states.locked();
        let found = states.iter().find_map(|it| Arc::clone(it).downcast().ok());
        found.unwrap_or_else(|| {
            let state = Arc::<T>::default();
            states.push(Arc::<T>::clone(&state));
            state
        })
    }

    /// Fails unless it is certain that no later tenure has begun.
    pub(crate) async fn confirm(&self) -> Result<(), Error> {
        let has_lease = self.table.group().confirm_lead().await && self.is_held();
        has_lease.then_some(()).ok_or(ASK_AGAIN)
    }

    pub(crate) fn serve(self: Arc<Self>, call: Option<Call>) -> BoxFuture<'static, Answered> {
        let unknown = || Error::Internal {
            detail: "the home does not know this call".to_owned(),
        };
        Box::pin(async move {
            Ok(match call.ok_or_else(unknown)? {
                Call::Run(plan) => Some(Answer::Outcome(self.run(plan, Vec::new()).await?)),
                Call::Recall(key) => self.recall(&self.claim(key).await?)?.map(Answer::Outcome),
                Call::Ask(asked) => Some(Answer::Ended(self.ask(asked).await)),
                Call::List(request) => {
                    // Before the list, or a transaction that is just being named could be in neither.
                    let unchecked_count = self.unchecked_transactions().await.len() as i64;
                    Some(Answer::List(self.list(request.age_ms_min, unchecked_count)))
                }
                call => {
                    let serving = self
                        .host
                        .residents
                        .iter()
                        .find_map(|it| it.serve(&self, &call));
                    serving.ok_or_else(unknown)?.await?
                }
            })
        })
    }

    async fn ask(&self, mut asked: TransactionIds) -> TransactionIds {
        // A recovery may have undone the publish of such a stage, and the check must find it.
        let unchecked = self.unchecked_transactions().await;
        let has_lease = self.confirm().await.is_ok();
        let running = self.running.locked();
        // A tenure that ends lets go of open transactions, which the next one may adopt.
        let has_lease = has_lease && !self.ended.is_cancelled();
        asked.ids.retain(|id| {
            running.verdict(*id, has_lease) == Verdict::Drop && !unchecked.contains(id)
        });
        asked
    }
}

pub(super) fn decode<M: Message + Default>(row: &[u8]) -> Result<M, Error> {
    M::decode(row).map_err(|error| Error::Internal {
        detail: format!("a stored transaction cannot be decoded: {error}"),
    })
}
