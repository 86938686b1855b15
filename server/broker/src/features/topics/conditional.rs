//! Stores settings that a caller has computed from a topic's present ones.

use kelda_consensus::ChangeError;
use kelda_machine::{catalog::Rejection, protocol, topic_config};
use kelda_proto::{
    internal::v1::catalog_command::{Command, UpdateTopic},
    v1,
};

use super::{TopicAdmin, checks::rejected};
use crate::{Error, Proof, catalog, may};

impl TopicAdmin {
    /// Applies the configuration and mask of `change` if the topic still has the configuration `before`, and returns whether
    /// it has done so. After `false`, this node serves the newer configuration.
    pub async fn update_config_if(
        &self,
        proof: &Proof<may::Manage>,
        before: &v1::TopicConfig,
        change: v1::UpdateTopicRequest,
    ) -> Result<bool, Error> {
        self.readiness.check()?;
        let topic = self.check_update(proof, &change).await?;
        let update_mask = change.update_mask.unwrap_or_default().paths;
        let needed = topic_config::protocol_of(&update_mask);
        self.lookup.require_protocol(needed).await?;
        // Older nodes lack the condition. They also lack compaction, which makes settings depend on each other.
        let is_known = self.catalog.view().protocol() >= protocol::THIRD;
        let update = Command::UpdateTopic(UpdateTopic {
            name: change.name,
            topic_id: topic.id.0,
            config: change.config,
            update_mask,
            config_before: is_known.then_some(*before),
            ..UpdateTopic::default()
        });
        match catalog::commit(&self.catalog, update).await {
            Ok(done) => self
                .wait_until_carried_out(done.version)
                .await
                .map(|()| true),
            Err(ChangeError::Rejected(Rejection::ConfigChanged)) => {
                self.catch_up().await.map(|()| false)
            }
            Err(ChangeError::Rejected(rejection)) => Err(rejected(&topic.name, rejection)),
            Err(error) => Err(error.into()),
        }
    }
}
