//! Compares the objects of a partition with the store, wherever it is led.

use std::{sync::Arc, time::Duration};

use futures::FutureExt as _;
use kelda_admission::Client;
use kelda_consensus::peers::{CallError, PeerClient};
use kelda_machine::protocol::FOURTH;
use kelda_proto::{
    internal::v1::VerifyRequest,
    v1::{VerifyTierRequest, VerifyTierResponse},
};
use kelda_types::{PartitionNumber, TopicId};

use super::TopicAdmin;
use crate::{
    Error, Proof, contract::offset, may, partition::Partition, route::LeaderCall,
    tier::upload::compare,
};

/// A call may upload a segment.
const WAIT_MAX: Duration = Duration::from_secs(60);

impl TopicAdmin {
    /// Verifies some objects, and says where to continue.
    pub async fn verify_tier(
        &self,
        proof: &Proof<may::Manage>,
        client: &Client,
        mut request: VerifyTierRequest,
    ) -> Result<VerifyTierResponse, Error> {
        self.readiness.check()?;
        if request.start_offset < 0 {
            return Err(Error::invalid("start_offset", "must not be negative"));
        }
        let handle = self
            .lookup
            .find(proof.name(), request.topic_id.map(TopicId))
            .await?;
        handle.slot(PartitionNumber(request.partition))?;
        if !handle.topic.was_tiered() {
            return Ok(VerifyTierResponse::default());
        }
        self.lookup.require_protocol(FOURTH).await?;
        request.topic_id = Some(handle.topic.id.0);
        // A leader has few turns, and one caller must not fill the line in front of them.
        let _turn = client.scan_turn().await;
        self.router.call_leader(&(), &request).await
    }

    /// Verifies for another node, if this one leads the partition.
    pub async fn verify_here(
        &self,
        request: &VerifyTierRequest,
    ) -> Result<VerifyTierResponse, Error> {
        let led = self
            .router
            .led_here(request.partition(), request.topic_id.map(TopicId));
        request.local(&(), &led.await?).await
    }
}

impl LeaderCall for VerifyTierRequest {
    type Response = VerifyTierResponse;
    type Handler = ();

    fn partition(&self) -> (&str, PartitionNumber) {
        (&self.topic, PartitionNumber(self.partition))
    }

    fn topic_id(&self) -> Option<TopicId> {
        self.topic_id.map(TopicId)
    }

    fn wait_max(&self) -> Duration {
        WAIT_MAX
    }

    async fn local(&self, (): &(), partition: &Arc<Partition>) -> Result<Self::Response, Error> {
        compare::for_caller(partition.log()?, offset(self.start_offset))
            .boxed()
            .await
    }

    async fn remote(
        &self,
        mut client: PeerClient,
    ) -> Result<Result<Self::Response, Error>, CallError> {
        let request = Some(self.clone());
        let answer = client.verify(VerifyRequest { request }).await;
        let answer = answer
            .map_err(|status| CallError::from(&status))?
            .into_inner();
        Ok(match answer.error {
            Some(error) => Err(Error::from_peer(&error)),
            None => Ok(answer.response.unwrap_or_default()),
        })
    }
}
