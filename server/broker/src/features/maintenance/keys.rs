//! Does the chores of idempotency keys that cannot wait for the retention check: it frees the expired keys of a full partition, and
//! diverts the claims of a partition that has too many (ADR 0046).

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use kelda_proto::{
    CLAIMS_TOPIC,
    internal::v1::{MachineKind, partition_command::Command},
};
use tokio::time::sleep;

use crate::{
    Error, TopicAdmin,
    directory::lookup::TopicLookup,
    log::Log,
    produce::{claims::CLAIMS_PARTITIONS, key_chores::KeyChores},
    retention::key_expiry,
};

/// Pause after the topic of claims could not be created. The partitions take their claims themselves meanwhile.
const RETRY: Duration = Duration::from_secs(5);

pub(crate) async fn run(chores: Arc<KeyChores>, lookup: Arc<TopicLookup>, topics: Arc<TopicAdmin>) {
    loop {
        let chores = chores.take().await;
        let mut logs = Vec::from_iter(chores.logs.into_values());
        key_expiry::run(logs.clone()).await;
        logs.retain(|log| log.raft_group.has_too_many_claims());
        if logs.is_empty() && !chores.lacks_topic {
            continue;
        }
        match create_topic(&lookup, &topics).await {
            Ok(()) => drop(join_all(logs.iter().map(|log| divert(log))).await),
            Err(error) => {
                tracing::warn!(%error, "cannot create the topic {CLAIMS_TOPIC} yet");
                sleep(RETRY).await;
            }
        }
    }
}

/// Returns when the topic is open.
async fn create_topic(lookup: &TopicLookup, topics: &Arc<TopicAdmin>) -> Result<(), Error> {
    if lookup.catalog().topic(CLAIMS_TOPIC).is_none() {
        let count = CLAIMS_PARTITIONS.cast_signed();
        match topics
            .create_own(CLAIMS_TOPIC, count, MachineKind::Log)
            .await
        {
            // Another node was first.
            Ok(()) | Err(Error::TopicExists { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    lookup.catch_up_soon().await?;
    lookup.find(CLAIMS_TOPIC, None).await.map(drop)
}

/// After a failure, the next claim asks again.
async fn divert(log: &Log) {
    let (topic, partition) = (&log.topic, log.number.0);
    match log.carry_out(Command::DivertClaims(true)).await {
        Ok(()) => {
            tracing::info!(
                topic,
                partition,
                "the claims of idempotency keys go to {CLAIMS_TOPIC} from now on"
            );
        }
        Err(error) => tracing::debug!(topic, partition, %error, "cannot divert claims yet"),
    }
}
