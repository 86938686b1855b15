//! Consumer groups as participants of transactions: the calls of a home. The rules are in `machine/consumer_group/transactions`.

use std::collections::BTreeSet;

use futures::future::BoxFuture;
use kelda_machine::{consumer_group::Refusal, protocol};
use kelda_proto::{
    internal::v1::{
        GroupConsumer, GroupFindStaged, GroupResolve, GroupShare, GroupStage, InputRefusal,
        JobPlace, TransactionId, TransactionPlan,
    },
    v1::{ErrorReason, TransactResponse},
};

use super::{
    ConsumerGroupCaller, ConsumerGroups,
    coordinator::dispatch::Serve,
    wire::{CoordinatorCall as _, Header},
};
use crate::{Error, may};

/// The homes of transactions. They call the consumer groups as participants, so the calls back go through this trait.
pub(crate) trait Transactor: Send + Sync {
    /// Whether the homes exist; with `create` they do afterwards.
    fn exists(&self, create: bool) -> BoxFuture<'_, Result<bool, Error>>;

    /// Runs a transaction at most once.
    fn run(&self, plan: TransactionPlan) -> BoxFuture<'_, Result<TransactResponse, Error>>;

    /// Those of these transactions whose stages are to be dropped.
    fn ask<'a>(&'a self, ids: &'a [TransactionId]) -> BoxFuture<'a, Vec<TransactionId>>;
}

impl ConsumerGroups {
    /// Pins the input of a share, and returns the number of its stage. After an error, a stage may exist.
    pub(crate) async fn stage(
        &self,
        id: TransactionId,
        share: &GroupShare,
        principal: &str,
    ) -> Result<u64, Error> {
        let call = GroupStage {
            transaction: Some(id),
            share: Some(share.clone()),
        };
        let creator =
            (!principal.is_empty() && call.creates_consumer_group()).then(|| GroupConsumer {
                principal: principal.to_owned(),
                ..GroupConsumer::default()
            });
        let header = Header {
            consumer: creator.as_ref(),
            // The coordinator must know the partition of a unique job, too.
            catalog_version: share.catalog_version.max(self.catalog.view().version()),
            ..Header::of(&share.group)
        };
        let (refusal, item) = match self.call_group(header, &call).await {
            Ok(staged) => match staged.refusal() {
                InputRefusal::Unspecified => return Ok(staged.number),
                InputRefusal::Settled => {
                    let commit = staged.item.and_then(|it| share.commits.get(&it));
                    let refusal =
                        commit.map_or(Refusal::AlreadySettled, |it| Refusal::AlreadyCommitted {
                            from_offset: it.from_offset,
                        });
                    (refusal, staged.item)
                }
                InputRefusal::Pinned => (Refusal::Pinned, staged.item),
                InputRefusal::LeaseLost => (Refusal::LeaseLost, staged.item),
                InputRefusal::StaleEpoch => (Refusal::StaleEpoch, staged.item),
                InputRefusal::NotRead => (Refusal::NotRead, staged.item),
            },
            // For a member, that is one more way to lose its session.
            Err(error) if share.member.is_some() && error.reason() == ErrorReason::UnknownGroup => {
                let refusal = if share.acks.is_empty() {
                    Refusal::StaleEpoch
                } else {
                    Refusal::LeaseLost
                };
                (refusal, None)
            }
            Err(error) => return Err(name_item(error, share, None)),
        };
        let group = share.group.clone();
        Err(name_item(Error::Group { group, refusal }, share, item))
    }

    /// Applies the stage with this number; with 0, the one that the transaction has now. `job`: partition and offset of a unique
    /// job. Returns the number of the stage, which is 0 if there was none, or `None` if the consumer group is deleted. After an
    /// error, it must be called again.
    pub(crate) async fn publish(
        &self,
        id: TransactionId,
        group: &str,
        mut number: u64,
        job: Option<(i32, i64)>,
    ) -> Result<Option<u64>, Error> {
        let transaction = Some(id);
        // A late publish without a number could meet a late copy of its stage, and undo the offsets of later transactions.
        if number == 0 {
            let found = self
                .call_if_exists(group, &GroupFindStaged { transaction })
                .await?;
            // A producer may name a consumer group, and then send it no offsets.
            let Some(found) = found.filter(|it| it.number != 0) else {
                return Ok(Some(0));
            };
            number = found.number;
        }
        let resolve = GroupResolve {
            transaction,
            publish: Some(number),
            job: job.map(|(partition, offset)| JobPlace { partition, offset }),
        };
        Ok(self.call_if_exists(group, &resolve).await?.map(|_| number))
    }

    /// Whether the stage with this number had ended in the rows that the last forced recovery has kept.
    pub(crate) async fn has_ended_stage(
        &self,
        id: TransactionId,
        group: &str,
        number: u64,
    ) -> Result<bool, Error> {
        let transaction = Some(id);
        let found = self
            .call_if_exists(group, &GroupFindStaged { transaction })
            .await?;
        Ok(found.is_some_and(|it| number <= it.last_recovered_number && it.number != number))
    }

    /// Drops the stage of an aborted transaction, if there is one.
    pub(crate) async fn discard(&self, id: TransactionId, group: &str) -> Result<(), Error> {
        let resolve = GroupResolve {
            transaction: Some(id),
            ..GroupResolve::default()
        };
        self.call_if_exists(group, &resolve).await.map(drop)
    }

    async fn call_if_exists<C: Serve>(
        &self,
        group: &str,
        call: &C,
    ) -> Result<Option<C::Response>, Error> {
        match self.call_group(Header::of(group), call).await {
            Err(error) if error.reason() == ErrorReason::UnknownGroup => Ok(None),
            response => response.map(Some),
        }
    }
}

impl ConsumerGroupCaller<may::DescribeGroup> {
    /// The visible partitions whose offsets an open transaction may still change. Ask before fetching offsets: a transaction may end
    /// in between, but one of an earlier generation cannot begin.
    ///
    /// `if_inherited`: none, unless a member may have got its partitions while offsets were staged.
    pub async fn staged_partitions(
        &self,
        if_inherited: bool,
    ) -> Result<BTreeSet<(String, i32)>, Error> {
        let (gateway, all) = (&self.gateway, GroupFindStaged::default());
        match gateway.lookup.require_protocol(protocol::THIRD).await {
            Err(Error::NotUpgraded { .. }) => return Ok(BTreeSet::new()),
            checked => checked?,
        }
        let found = gateway
            .call_if_exists(self.group(), &all)
            .await?
            .filter(|it| !if_inherited || it.number != 0)
            .unwrap_or_default();
        let visible = self.proof.visibility();
        let topics = found
            .topics
            .iter()
            .filter(|it| visible.has_topic(&it.topic));
        Ok(topics
            .flat_map(|it| {
                it.partitions
                    .iter()
                    .map(|number| (it.topic.clone(), *number))
            })
            .collect())
    }
}

/// An error of the whole consumer group is named after the first item of its share.
fn name_item(error: Error, share: &GroupShare, item: Option<u32>) -> Error {
    let list = if share.acks.is_empty() {
        "commits"
    } else {
        "acks"
    };
    let first = share.acks.keys().chain(share.commits.keys()).next();
    match item.or(first.copied()) {
        Some(index) => error.in_item(format!("{list}[{index}]")),
        None => error,
    }
}
