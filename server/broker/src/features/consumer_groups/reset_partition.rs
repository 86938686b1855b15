//! A partition of `__groups` that is damaged beyond repair. It may be reset exactly when its consumer groups get
//! [`Error::GroupsDamaged`].

use std::time::Duration;

use kelda_proto::{
    GROUPS_TOPIC,
    internal::v1::catalog_command::{Command, ResetPartition},
    v1::ListGroupsRequest,
};
use kelda_types::PartitionNumber;
use tokio::time::{sleep, timeout};

use super::{ConsumerGroups, PARTITIONS, is_unreached};
use crate::{Error, Proof, Visibility, may, timing::POLL_INTERVAL};

/// How long a reset waits for the new coordinator. The reset holds even if there is none by then.
const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(3);

impl ConsumerGroups {
    /// Replaces a damaged partition of `__groups` by an empty one.
    ///
    /// A consumer group that is created again counts its epochs and leases on from the clock, as after a deletion. So
    /// those of its old members do not fit.
    pub async fn reset_partition(
        &self,
        _: &Proof<may::ManageCluster>,
        partition: Option<i32>,
    ) -> Result<(), Error> {
        self.readiness.check()?;
        let valid = partition.filter(|it| (0..PARTITIONS.cast_signed()).contains(it));
        let partition = valid.map(PartitionNumber).ok_or_else(|| {
            Error::invalid("partition", format!("must be 0 to {}", PARTITIONS - 1))
        })?;
        self.check_upgraded()?;
        let exists = self.topic.exists(false).await?;
        // Read before the probe: if another reset comes in between, this one changes nothing.
        let topic = self
            .topics
            .served(&Visibility::own(), GROUPS_TOPIC)
            .filter(|_| exists);
        let raft_group = topic.and_then(|topic| Some(topic.partition(partition)?.group));
        let group = raft_group.ok_or(Error::NotDamaged { partition })?.0;
        match self.probe(partition).await {
            Err(error) if error.is_corrupt() => {}
            Err(error) if !is_unreached(&error) => return Err(error),
            _ => return Err(Error::NotDamaged { partition }),
        }
        // With one replica in the catalog, that error speaks of one node's copy. During a move another may still lead.
        let described = self
            .topics
            .get_topic(&Proof::own(GROUPS_TOPIC), None)
            .await?;
        let state = described.partitions.get(partition.index());
        if state.is_some_and(|it| it.replicas.len() == 1 && it.leader_id.is_some()) {
            return Err(Error::NotDamaged { partition });
        }
        let reset = Command::ResetPartition(ResetPartition { group });
        self.topics.change(GROUPS_TOPIC, reset).await?;
        tracing::warn!(
            topic = GROUPS_TOPIC,
            partition = partition.0,
            "damaged partition was reset: its consumer groups are deleted"
        );
        let serving = async {
            while self.probe(partition).await.is_err() {
                sleep(POLL_INTERVAL).await;
            }
        };
        let _ = timeout(COORDINATOR_TIMEOUT, serving).await;
        Ok(())
    }

    /// Tells a caller if its coordinator has no leader because of damage: trying again does not help then.
    pub(super) async fn explain(&self, error: Error) -> Error {
        if let Error::NoLeader { topic, partition } = &error
            && topic == GROUPS_TOPIC
            && self.topics.is_beyond_repair(topic, *partition).await
        {
            return Error::GroupsDamaged {
                partition: *partition,
            };
        }
        error
    }

    /// Asks a coordinator for an empty page.
    async fn probe(&self, partition: PartitionNumber) -> Result<(), Error> {
        let nothing = ListGroupsRequest::default();
        self.list_partition(partition.0, &nothing).await.map(drop)
    }
}
