//! Unique and repeating jobs, both on top of transactions (ADR 0061).
//!
//! [`Jobs`] serves clients on any node. The schedules of a topic are rows at one home, where `store.rs` changes them and
//! `scheduler.rs` makes their jobs. The unique keys of a queue are in `machine/consumer_group/unique.rs`.

mod config;
mod creator;
mod cron;
mod scheduler;
mod schedules;
mod store;
mod timetable;

use std::sync::Arc;

use kelda_admission::Client;
use kelda_proto::{
    internal::v1::{GroupShare, JobClaim, TransactionPlan},
    v1::{AddJobRequest, AddJobResponse, ErrorReason, TransactAppend, TransactRequest},
};
pub(crate) use scheduler::Scheduler;
pub use schedules::SCHEDULES_PAGE_BYTES_MAX;
use sha2::{Digest as _, Sha256};

use crate::{
    Error, Proof, Throttle, Transactions, directory::lookup::TopicLookup, may, transactions::Homes,
};

const UNIQUE_KEY_BYTES_MAX: usize = 1024;

/// See the module.
pub struct Jobs {
    lookup: Arc<TopicLookup>,
    homes: Arc<Homes>,
    transactions: Arc<Transactions>,
}

impl Jobs {
    pub(crate) fn new(
        lookup: Arc<TopicLookup>,
        homes: Arc<Homes>,
        transactions: Arc<Transactions>,
    ) -> Self {
        Self {
            lookup,
            homes,
            transactions,
        }
    }

    /// Appends a job, unless an unsettled one holds its key in the queue.
    pub async fn add(
        &self,
        proof: &Proof<may::Produce>,
        throttle: &Throttle,
        client: &Client,
        job: AddJobRequest,
    ) -> Result<AddJobResponse, Error> {
        proof.check_covers(&job.topic)?;
        proof.and::<may::DescribeGroup>(&job.group).await?;
        config::check_name("group", &job.group)?;
        if !(1..=UNIQUE_KEY_BYTES_MAX).contains(&job.unique_key.len()) {
            let rule = format!("must have 1 to {UNIQUE_KEY_BYTES_MAX} bytes");
            return Err(Error::invalid("unique_key", rule));
        }
        let record = job
            .record
            .ok_or_else(|| Error::invalid("record", "must be given"))?;
        let request = TransactRequest {
            appends: vec![TransactAppend {
                topic: job.topic,
                records: vec![record],
                json_values: job.json_value,
                ..Default::default()
            }],
            idempotency_key: job.idempotency_key,
            ..Default::default()
        };
        let salt = format!("{}/{}", job.group, job.unique_key);
        let add_claim = |plan: &mut TransactionPlan| {
            let place = plan.partitions.first().and_then(|it| it.place.as_ref());
            plan.groups.push(GroupShare {
                group: job.group.clone(),
                claim: place.map(|it| claim(it.topic_id, &job.unique_key)),
                ..Default::default()
            });
        };
        let (caller, salt) = (proof.authorizer(), salt.as_bytes());
        match self
            .transactions
            .transact_with(caller, throttle, client, request, salt, add_claim)
            .await
        {
            Ok(response) => {
                let place = response
                    .appends
                    .first()
                    .and_then(|it| it.partitions.first());
                Ok(AddJobResponse {
                    added: Some(true),
                    partition: place.map(|it| it.partition),
                    offset: place.and_then(|it| it.base_offset),
                })
            }
            Err(error) if error.reason() == ErrorReason::DuplicateJob => {
                let holder = error.reply();
                Ok(AddJobResponse {
                    added: Some(false),
                    partition: holder.get("partition"),
                    offset: holder.get("offset"),
                })
            }
            Err(error) => Err(without_item(error)),
        }
    }
}

/// The caller has sent one job, and knows no `appends[0]`.
fn without_item(error: Error) -> Error {
    match error {
        Error::InItem { cause, .. } => *cause,
        other => other,
    }
}

/// Backups store the hash, so it must not change, nor depend on the topic: a restore gives that another id.
fn claim(topic_id: u64, key: &str) -> JobClaim {
    JobClaim {
        topic_id,
        key_hash: Sha256::digest(key).to_vec().into(),
    }
}
