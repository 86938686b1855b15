//! Lists and aborts transactions for an operator.

use std::cmp::Reverse;

use futures::future::join_all;
use kelda_machine::transaction::parse_id;
use kelda_proto::{
    internal::v1::{home_request::Call, home_response::Answer},
    v1::{ListTransactionsRequest, ListTransactionsResponse},
};
use kelda_types::PartitionNumber;

use super::{HOMES, Transactions, home::LISTED_MAX};
use crate::{Error, Proof, TransactionError, may};

impl Transactions {
    /// The oldest transactions that have not ended.
    pub async fn list(
        &self,
        proof: &Proof<may::DescribeCluster>,
        request: ListTransactionsRequest,
    ) -> Result<ListTransactionsResponse, Error> {
        self.readiness.check()?;
        if request.age_ms_min < 0 {
            return Err(Error::invalid("age_ms_min", "must not be negative"));
        }
        let mut all = ListTransactionsResponse::default();
        if !self.homes.exists(false).await? {
            return Ok(all);
        }
        let homes = (0..HOMES.cast_signed()).map(PartitionNumber);
        let answers = join_all(homes.map(|home| self.homes.call(home, Call::List(request)))).await;
        for (home, answer) in (0..).zip(answers) {
            if let Ok(Some(Answer::List(listed))) = answer {
                all.transactions.extend(listed.transactions);
                all.torn_transactions.extend(listed.torn_transactions);
                all.unavailable_partitions
                    .extend(listed.unavailable_partitions);
                all.unchecked_count += listed.unchecked_count;
                all.total_count += listed.total_count;
                all.quiet_ms = all.quiet_ms.into_iter().chain(listed.quiet_ms).min();
            } else {
                all.unavailable_partitions.push(home);
            }
        }
        all.transactions.sort_by_key(|it| Reverse(it.age_ms));
        all.transactions.truncate(LISTED_MAX);
        all.torn_transactions.sort_by_key(|it| it.age_ms);
        all.torn_transactions.truncate(LISTED_MAX);
        let visible = proof.visibility();
        let running = all
            .transactions
            .iter_mut()
            .map(|it| (&mut it.topics, &mut it.groups));
        let torn = all
            .torn_transactions
            .iter_mut()
            .map(|it| (&mut it.topics, &mut it.groups));
        for (topics, groups) in running.chain(torn) {
            topics.retain(|it| visible.has_topic(it));
            groups.retain(|it| visible.has_group(it));
        }
        Ok(all)
    }

    /// Aborts an open transaction of a Kafka producer.
    pub async fn abort(&self, _: &Proof<may::ManageCluster>, id: &str) -> Result<(), Error> {
        self.readiness.check()?;
        let exists = self.homes.exists(false).await?;
        let Some(id) = parse_id(id).filter(|it| exists && it.home < HOMES) else {
            return Err(TransactionError::Unknown { id: id.to_owned() }.into());
        };
        let home = PartitionNumber(id.home.cast_signed());
        self.homes.call(home, Call::Abort(id)).await.map(drop)
    }
}
