//! Turns a client's request into a plan. Grants, limits, quotas and schemas are checked here, before anything is staged.

use std::{collections::BTreeSet, sync::Arc};

use futures::future::BoxFuture;
use kelda_admission::{Client, auth::Authorizer};
use kelda_machine::protocol::THIRD;
use kelda_proto::{
    internal::v1::{HomeRequest, TransactionPlan, home_response::Answer},
    limits::{
        GROUP_REQUEST_ITEMS_MAX, TRANSACTION_GROUPS_MAX, TRANSACTION_ITEMS_MAX,
        TRANSACTION_PARTITIONS_MAX,
    },
    v1::{TransactAppend, TransactRequest, TransactResponse},
};
use kelda_types::{Amount, PartitionNumber, TopicId};
use tokio::task::coop::consume_budget;

use super::{Homes, key};
use crate::{
    Acks, ConsumerGroups, Content, Cost, Error, Produce, Producer, Proof, Throttle,
    TransactionError, Visibility,
    directory::lookup::TopicLookup,
    may,
    produce::shares::{Sends, Shares},
    readiness::Readiness,
};

/// The transactions of the cluster, as this node serves them.
pub struct Transactions {
    pub(crate) lookup: Arc<TopicLookup>,
    pub(crate) producer: Arc<Producer>,
    pub(crate) consumer_groups: Arc<ConsumerGroups>,
    pub(crate) homes: Arc<Homes>,
    pub(crate) readiness: Arc<Readiness>,
}

/// A request within its limits, whose caller has the grants for its appends and conditions.
pub(super) struct Permitted {
    pub(super) appends: Vec<Produce>,
    /// Without the appends.
    pub(super) rest: TransactRequest,
}

impl Transactions {
    /// Runs a transaction, and waits until all of it is visible. It checks the caller's permission for each item.
    pub fn transact<'a>(
        &'a self,
        caller: &'a Authorizer,
        throttle: &'a Throttle,
        client: &'a Client,
        request: TransactRequest,
    ) -> BoxFuture<'a, Result<TransactResponse, Error>> {
        Box::pin(self.transact_with(caller, throttle, client, request, &[], |_| ()))
    }

    /// As [`Transactions::transact`], with an addition to the plan. `salt` stands for that when a repeat is compared.
    pub(crate) async fn transact_with(
        &self,
        caller: &Authorizer,
        throttle: &Throttle,
        client: &Client,
        request: TransactRequest,
        salt: &[u8],
        amend: impl FnOnce(&mut TransactionPlan) + Send,
    ) -> Result<TransactResponse, Error> {
        let permitted = self.permit(caller, request).await?;
        let (key, permitted) = key::of(caller, permitted, salt).await?;
        let mut sends = Sends::traced();
        let plan = self
            .plan(caller, throttle, client, permitted, &mut sends)
            .await;
        let outcome = match (plan, key) {
            (Ok(mut plan), key) => {
                amend(&mut plan);
                plan.key = key.map(|it| key::widened(it, &plan, &self.lookup));
                self.homes.run(plan).await
            }
            // An earlier attempt may have committed before the schema or the topic changed.
            (Err(error), Some(key)) if !error.retryable() => {
                self.homes.recall(key).await?.ok_or(error)
            }
            (Err(error), _) => Err(error),
        };
        sends.end(&outcome);
        outcome.map_err(|error| Visibility::of(caller).redact(error))
    }

    /// Only checks a request, and counts it for the quotas. Its idempotency key is ignored.
    pub(crate) async fn prepare(
        &self,
        caller: &Authorizer,
        throttle: &Throttle,
        client: &Client,
        request: TransactRequest,
    ) -> Result<TransactionPlan, Error> {
        let permitted = self.permit(caller, request).await?;
        // The ticks of a schedule all have the same headers, so their trace would never end.
        let mut sends = Sends::default();
        self.plan(caller, throttle, client, permitted, &mut sends)
            .await
    }

    /// Answers another node, if this one leads the home.
    pub fn serve_here(&self, request: HomeRequest) -> BoxFuture<'_, Result<Option<Answer>, Error>> {
        Box::pin(self.homes.serve_here(request))
    }

    async fn permit(
        &self,
        caller: &Authorizer,
        mut request: TransactRequest,
    ) -> Result<Permitted, Error> {
        check_counts(&request)?;
        for (index, append) in request.appends.iter().enumerate() {
            let proof = Proof::<may::Produce>::for_name(caller, &append.topic).await;
            proof.map_err(at("appends", index))?;
        }
        for (index, condition) in request.conditions.iter().enumerate() {
            let proof = Proof::<may::Consume>::for_name(caller, &condition.topic).await;
            proof.map_err(at("conditions", index))?;
        }
        self.readiness.check()?;
        self.lookup.require_protocol(THIRD).await?;
        let appends = request.appends.drain(..).enumerate();
        let appends = appends.map(|(index, it)| produce(it).map_err(at("appends", index)));
        Ok(Permitted {
            appends: appends.collect::<Result<_, _>>()?,
            rest: request,
        })
    }

    fn plan<'a>(
        &'a self,
        caller: &'a Authorizer,
        throttle: &'a Throttle,
        client: &'a Client,
        permitted: Permitted,
        sends: &'a mut Sends,
    ) -> BoxFuture<'a, Result<TransactionPlan, Error>> {
        Box::pin(async move {
            let groups = self.consumer_groups.shares(caller, &permitted.rest).await?;
            admit(throttle, &permitted)?;
            let Permitted { appends, rest } = permitted;
            let mut shares = Shares::default();
            for (item, call) in (0..).zip(appends) {
                consume_budget().await;
                self.producer
                    .share_append(&mut shares, sends, item, call, client)
                    .await?;
                check_size(&shares)?;
            }
            for (item, condition) in (0..).zip(&rest.conditions) {
                self.producer
                    .share_condition(&mut shares, item, condition)
                    .await?;
            }
            check_size(&shares)?;
            Ok(TransactionPlan {
                partitions: shares.finish(rest.ordered),
                groups,
                principal: caller
                    .principal()
                    .map(ToString::to_string)
                    .unwrap_or_default(),
                key: None,
            })
        })
    }
}

fn at(list: &'static str, index: usize) -> impl FnOnce(Error) -> Error {
    move |error| error.in_item(format!("{list}[{index}]"))
}

fn check_limit(what: &'static str, count: usize, limit: usize) -> Result<(), Error> {
    if count > limit {
        return Err(TransactionError::TooLarge { what, limit }.into());
    }
    Ok(())
}

fn check_counts(request: &TransactRequest) -> Result<(), Error> {
    let (commits, acks) = (&request.commits, &request.acks);
    let items = request.appends.len() + request.conditions.len() + commits.len() + acks.len();
    if items == 0 {
        return Err(Error::invalid(
            "appends",
            "or conditions, commits or acks must be given",
        ));
    }
    check_limit("items", items, TRANSACTION_ITEMS_MAX)?;
    let ranges = acks.iter().map(|it| it.ranges.len()).sum();
    check_limit("ranges", ranges, GROUP_REQUEST_ITEMS_MAX)?;
    let groups = commits.iter().map(|it| &it.group);
    let groups: BTreeSet<_> = groups.chain(acks.iter().map(|it| &it.group)).collect();
    check_limit("consumer groups", groups.len(), TRANSACTION_GROUPS_MAX)
}

fn check_size(shares: &Shares) -> Result<(), Error> {
    check_limit(
        "partitions",
        shares.partition_count(),
        TRANSACTION_PARTITIONS_MAX,
    )
}

fn produce(append: TransactAppend) -> Result<Produce, Error> {
    let content = match (append.batch, append.records.is_empty()) {
        (Some(batch), true) => Content::Batch(batch),
        (None, false) => Content::Records(append.records),
        _ => {
            return Err(Error::invalid(
                "records",
                "or batch must be given, but not both",
            ));
        }
    };
    Ok(Produce {
        topic: append.topic,
        partition: append.partition.map(PartitionNumber),
        content,
        json_values: append.json_values,
        acks: Acks::Quorum,
        session: None,
        expected_offset: None,
        topic_id: append.topic_id.map(TopicId),
    })
}

/// Counts one request to each topic, and the records only when all have passed. Otherwise the first append of a large
/// transaction would use up the quota that the second needs, at every attempt.
fn admit(throttle: &Throttle, Permitted { appends, rest }: &Permitted) -> Result<(), Error> {
    let no_records = Content::Records(Vec::new());
    let mut topics = BTreeSet::new();
    for (index, append) in appends.iter().enumerate() {
        if topics.insert(&append.topic) {
            let admitted = throttle.admit(&append.topic, Cost::Produce(&no_records));
            admitted.map_err(at("appends", index))?;
        }
    }
    for (index, condition) in rest.conditions.iter().enumerate() {
        if topics.insert(&condition.topic) {
            let admitted = throttle.admit(&condition.topic, Cost::FirstRead);
            admitted.map_err(at("conditions", index))?;
        }
    }
    for append in appends {
        throttle.settle_append(&append.topic, Amount::default(), &append.content);
    }
    Ok(())
}
