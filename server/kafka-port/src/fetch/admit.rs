//! Checks the topics of a fetch against grants, the catalog and the quotas. Each fetch does that anew, whatever its cursors hold.

use std::{sync::Arc, time::Duration};

use kelda_admission::Exceeded;
use kelda_broker::{Cost, Error, Proof, may};
use kelda_kafka::{ErrorCode, messages::FetchRequestTopic};
use kelda_machine::catalog::Topic;
use tokio::time::Instant;

use super::read_failure;
use crate::Call;

/// Longest wait for a quota, well within the timeouts of clients. After it, the response is empty.
const QUOTA_WAIT_MAX: Duration = Duration::from_secs(5);

/// A topic that the caller may read.
pub(super) struct Allowed {
    pub(super) proof: Proof<may::Consume>,
    pub(super) topic: Arc<Topic>,
    /// The quota for which this fetch passes the topic over.
    pub(super) exceeded: Option<Exceeded>,
}

/// Returns the verdicts in the order of the topics. It waits for a quota only while no topic can be read.
pub(super) async fn admit(
    call: &Call,
    topics: &[FetchRequestTopic],
) -> Vec<Result<Allowed, ErrorCode>> {
    let mut verdicts = Vec::with_capacity(topics.len());
    for topic in topics {
        let allowed = allow(call, &topic.name).await;
        verdicts.push(allowed.map_err(|error| read_failure(call, error)));
    }
    let started = Instant::now();
    while let Some(exceeded) = count_request(call, &mut verdicts)
        && started.elapsed() < QUOTA_WAIT_MAX
    {
        call.throttle.pause(exceeded, &call.throttled).await;
    }
    verdicts
}

async fn allow(call: &Call, name: &str) -> Result<Allowed, Error> {
    let proof = Proof::for_name(&call.authorizer, name).await?;
    let topic = call.port.broker.reader().topic(&proof).await?;
    Ok(Allowed {
        proof,
        topic,
        exceeded: None,
    })
}

/// If the quotas of all topics are used up, returns the one that recovers first.
fn count_request(call: &Call, verdicts: &mut [Result<Allowed, ErrorCode>]) -> Option<Exceeded> {
    for allowed in verdicts.iter_mut().flatten() {
        allowed.exceeded = call
            .throttle
            .try_admit(&allowed.topic.name, Cost::FirstRead)
            .err();
    }
    let all = verdicts.iter().flatten().map(|it| it.exceeded.as_ref());
    all.min_by_key(|it| it.map(|it| it.retry_after))?.cloned()
}
