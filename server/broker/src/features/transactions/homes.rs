//! Takes calls to the homes, on this node or another.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU32, Ordering::Relaxed},
    },
    time::Duration,
};

use futures::{
    FutureExt as _,
    future::{BoxFuture, join_all},
};
use kelda_consensus::peers::{CallError, PeerClient};
use kelda_machine::protocol::THIRD;
use kelda_proto::{
    TRANSACTIONS_TOPIC,
    internal::v1::{
        HomeRequest, TransactionId, TransactionIds, TransactionKey, TransactionPlan,
        home_request::Call, home_response::Answer,
    },
    partitioner::partition_for_key,
    v1::{ErrorReason, TransactResponse},
};
use kelda_types::PartitionNumber;
use tokio::time::timeout;

use super::home::{STAGE_TIMEOUT, Tenure, held_tenures};
use crate::{
    Error, TopicAdmin, TransactionError,
    consumer_groups::Transactor,
    directory::lookup::TopicLookup,
    partition::Partition,
    peer::is_passing,
    route::{LeaderCall, Router},
    tenure::ASK_AGAIN,
    timing::CATCH_UP_TIMEOUT,
    topics::own::{PARTITIONS, TableTopic},
};

/// Number of homes.
pub(crate) const HOMES: u32 = PARTITIONS;
/// A home without a leader delays the answers of the others no longer than this.
const ASK_TIMEOUT: Duration = Duration::from_secs(2);

/// The home of a key, a writer or a schedule.
pub(crate) fn home_of(name: &[u8]) -> PartitionNumber {
    PartitionNumber(partition_for_key(name, HOMES).cast_signed())
}

/// See the module. It does not depend on the participants, so they can use it.
pub(crate) struct Homes {
    lookup: Arc<TopicLookup>,
    router: Arc<Router>,
    topic: TableTopic,
    topics: Arc<TopicAdmin>,
    next: AtomicU32,
}

pub(super) type Answered = Result<Option<Answer>, Error>;

impl Homes {
    pub(crate) fn new(
        lookup: Arc<TopicLookup>,
        router: Arc<Router>,
        topics: Arc<TopicAdmin>,
    ) -> Self {
        Self {
            topic: TableTopic::new(TRANSACTIONS_TOPIC, Arc::clone(&lookup), Arc::clone(&topics)),
            topics,
            next: AtomicU32::default(),
            lookup,
            router,
        }
    }

    /// Whether the homes exist; with `create` they do afterwards. Fails until all nodes know transactions.
    pub(crate) fn exists(&self, create: bool) -> BoxFuture<'_, Result<bool, Error>> {
        Box::pin(async move {
            self.lookup.require_protocol(THIRD).await?;
            self.topic.exists(create).await
        })
    }

    /// Makes a call that is safe to carry out twice.
    pub(crate) async fn call(&self, home: PartitionNumber, call: Call) -> Answered {
        self.send(&self.routed(home, call)).await
    }

    /// Says so if the home has no leader because of damage: trying again does not help then.
    fn send<'a>(&'a self, routed: &'a Routed) -> BoxFuture<'a, Answered> {
        Box::pin(async move {
            let sent = self.router.call_leader(&(), routed).await;
            if let Err(Error::NoLeader { partition, .. }) = sent
                && self
                    .topics
                    .is_beyond_repair(TRANSACTIONS_TOPIC, partition)
                    .await
            {
                return Err(TransactionError::HomeDamaged { partition }.into());
            }
            sent?
        })
    }

    /// Runs a transaction at most once. After any error but an unknown outcome, nothing has happened.
    pub(crate) async fn run(&self, plan: TransactionPlan) -> Result<TransactResponse, Error> {
        self.exists(true).await?;
        let has_input = plan.groups.iter().any(|it| it.claim.is_none());
        let is_repeatable = plan.key.is_some() || has_input;
        let home = plan
            .key
            .as_ref()
            .map_or_else(|| self.nearest(), |key| home_of(&key.hash));
        let routed = self.routed(home, Call::Run(plan));
        match self.send(&routed).await {
            Ok(Some(Answer::Outcome(response))) => Ok(response),
            Err(error)
                if error.reason() != ErrorReason::OutcomeUnknown
                    && !routed.is_in_doubt.load(Relaxed) =>
            {
                Err(error)
            }
            _ => Err(TransactionError::OutcomeUnknown { is_repeatable }.into()),
        }
    }

    /// The response of the transaction that has committed with this key, if one has.
    pub(super) async fn recall(
        &self,
        key: TransactionKey,
    ) -> Result<Option<TransactResponse>, Error> {
        if !self.exists(false).await? {
            return Ok(None);
        }
        Ok(
            match self.call(home_of(&key.hash), Call::Recall(key)).await? {
                Some(Answer::Outcome(response)) => Some(response),
                _ => None,
            },
        )
    }

    /// Those of these transactions whose stages are to be dropped. A home that does not answer keeps its stages.
    pub(crate) async fn ask(&self, ids: &[TransactionId]) -> Vec<TransactionId> {
        let mut by_home = BTreeMap::<u32, TransactionIds>::new();
        for id in ids {
            by_home.entry(id.home).or_default().ids.push(*id);
        }
        let asking = by_home.into_iter().map(|(home, ids)| async move {
            let call = self.call(PartitionNumber(home.cast_signed()), Call::Ask(ids));
            match timeout(ASK_TIMEOUT, call).await {
                Ok(Ok(Some(Answer::Ended(ended)))) => ended.ids,
                // A recovery of the cluster has kept the stages, but not the homes. Empty ones end them.
                Ok(Err(Error::UnknownTopic { .. })) => {
                    let _ = self.exists(true).await;
                    Vec::new()
                }
                _ => Vec::new(),
            }
        });
        join_all(asking).await.concat()
    }

    /// Answers another node, if this one leads the home.
    pub(super) async fn serve_here(&self, request: HomeRequest) -> Answered {
        let mut directory = self.lookup.watch();
        let caught_up = directory
            .wait_for(|it| it.version >= request.catalog_version)
            .map(drop);
        timeout(CATCH_UP_TIMEOUT, caught_up)
            .await
            .map_err(|_| ASK_AGAIN)?;
        let address = (TRANSACTIONS_TOPIC, PartitionNumber(request.partition));
        let partition = self.router.led_here(address, None).await;
        let partition =
            partition.map_err(|error| if is_passing(&error) { ASK_AGAIN } else { error })?;
        Tenure::of(&partition).await?.serve(request.call).await
    }

    /// A home on this node saves a copy of the records. It is always the same one, so that decisions share their writes.
    fn nearest(&self) -> PartitionNumber {
        let any = || PartitionNumber((self.next.fetch_add(1, Relaxed) % HOMES).cast_signed());
        let directory = self.lookup.directory();
        held_tenures(&directory)
            .next()
            .map_or_else(any, |it| it.number())
    }

    fn routed(&self, home: PartitionNumber, call: Call) -> Routed {
        Routed {
            request: HomeRequest {
                partition: home.0,
                catalog_version: self.lookup.catalog().version(),
                call: Some(call),
            },
            is_in_doubt: AtomicBool::new(false),
        }
    }
}

impl Transactor for Homes {
    fn exists(&self, create: bool) -> BoxFuture<'_, Result<bool, Error>> {
        self.exists(create)
    }

    fn run(&self, plan: TransactionPlan) -> BoxFuture<'_, Result<TransactResponse, Error>> {
        self.run(plan).boxed()
    }

    fn ask<'a>(&'a self, ids: &'a [TransactionId]) -> BoxFuture<'a, Vec<TransactionId>> {
        self.ask(ids).boxed()
    }
}

struct Routed {
    request: HomeRequest,
    /// Whether a node may have got the call, and has not answered.
    is_in_doubt: AtomicBool,
}

impl Routed {
    /// The router repeats a call that got no answer, which could commit a transaction without a key twice.
    fn check_may_send(&self) -> Result<(), Error> {
        let is_keyless = matches!(&self.request.call, Some(Call::Run(plan)) if plan.key.is_none());
        if is_keyless && self.is_in_doubt.load(Relaxed) {
            return Err(TransactionError::OutcomeUnknown {
                is_repeatable: false,
            }
            .into());
        }
        Ok(())
    }
}

/// The router would take an error about a participant, such as an unknown topic, for one about the home.
fn hide_from_router(answered: Answered) -> Result<Answered, Error> {
    match answered {
        Err(error) if error.reason() == ErrorReason::NotLeader => Err(error),
        answered => Ok(answered),
    }
}

impl LeaderCall for Routed {
    type Response = Answered;
    type Handler = ();

    fn partition(&self) -> (&str, PartitionNumber) {
        (TRANSACTIONS_TOPIC, PartitionNumber(self.request.partition))
    }

    fn wait_max(&self) -> Duration {
        match self.request.call {
            Some(Call::Ask(_) | Call::List(_)) => Duration::ZERO,
            _ => STAGE_TIMEOUT,
        }
    }

    async fn local(&self, (): &(), partition: &Arc<Partition>) -> Result<Answered, Error> {
        self.check_may_send()?;
        let tenure = Tenure::of(partition).await?;
        hide_from_router(tenure.serve(self.request.call.clone()).await)
    }

    async fn remote(&self, mut client: PeerClient) -> Result<Result<Answered, Error>, CallError> {
        if let Err(error) = self.check_may_send() {
            return Ok(Err(error));
        }
        // Set first, since the router may drop this future.
        let was_in_doubt = self.is_in_doubt.swap(true, Relaxed);
        let response = client.home(self.request.clone()).await;
        let response = response.map_err(|status| CallError::from(&status));
        if !matches!(response, Err(CallError::Lost(_))) {
            self.is_in_doubt.store(was_in_doubt, Relaxed);
        }
        Ok(hide_from_router(match response?.into_inner().answer {
            Some(Answer::Error(error)) => Err(Error::from_peer(&error)),
            answer => Ok(answer),
        }))
    }
}
