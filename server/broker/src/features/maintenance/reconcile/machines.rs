//! Opens a partition with the state machine of its topic. Every state machine is registered here.

use std::{any::Any, sync::Arc};

use futures::FutureExt as _;
use kelda_consensus::{Group, Groups, OpenError};
use kelda_machine::catalog::Topic;
use kelda_proto::{TRANSACTIONS_TOPIC, internal::v1::MachineKind};
use kelda_types::{NodeId, PartitionNumber, RaftGroupId};
use tokio::{runtime::Handle, sync::watch};

use crate::{
    consumer_groups::coordinator::Coordinator,
    log::{Log, pending::Key},
    partition::{AnyMachine, Partition},
    tables::index::new_index,
    tier::Tier,
    transactions::home::Replica,
};

/// Opens the Raft group `id`. If it is new, `founders` bootstrap it.
pub(super) async fn open(
    raft_groups: &Groups,
    (topic, number): (&Topic, PartitionNumber),
    id: RaftGroupId,
    founders: &[NodeId],
    runtime: Handle,
    tier: &Arc<Tier>,
) -> Result<Arc<Partition>, OpenError> {
    let stopped = watch::Sender::default();
    let (raft_group, machine) = match MachineKind::try_from(topic.machine) {
        Ok(MachineKind::Log | MachineKind::Unspecified) => {
            if topic.was_tiered() {
                // Boxed, so that it does not make the opening of every partition larger.
                tier.recover(raft_groups, (topic, number), id)
                    .boxed()
                    .await?;
            }
            let opened = raft_groups.open_partition(id, founders).await?;
            let key = Key::new(topic, number);
            let log = Log::new(
                key,
                opened,
                stopped.clone(),
                Arc::clone(tier) as _,
                new_index,
            );
            any((log.raft_group.group().clone(), log))
        }
        Ok(MachineKind::Table) => {
            let table = raft_groups.open_table(id, founders).await?;
            let raft_group = table.group().clone();
            let stopped = stopped.subscribe();
            if topic.name == TRANSACTIONS_TOPIC {
                any((raft_group, Replica::new(number, table, stopped)))
            } else {
                let coordinator = Coordinator::start(table, raft_groups.node(), &runtime, stopped);
                any((raft_group, coordinator))
            }
        }
        #[cfg(test)]
        _ if topic.machine == crate::partition::COUNTER => {
            any(raft_groups.open_counter(id, founders).await?)
        }
        Err(_) => return Err(OpenError::UnknownMachine(topic.machine)),
    };
    Ok(Partition::new(
        (topic, number),
        raft_group,
        machine,
        stopped,
    ))
}

fn any((raft_group, machine): (Group, impl Any + Send + Sync)) -> (Group, AnyMachine) {
    (raft_group, Box::new(machine))
}
