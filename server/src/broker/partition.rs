//! A partition that runs on this node, whichever state machine it has. Routing, placement, moves and healing need no more.

use std::{any::Any, sync::Arc};

use kelda_proto::internal::v1::MachineKind;
use tokio::{runtime::Handle, sync::watch};

use super::{
    Error,
    consumer_groups::coordinator::Coordinator,
    log::{Log, Stopped},
    produce::pending::Key,
};
use crate::{
    consensus::{Group, Groups, OpenError},
    machine::catalog::Topic,
    types::{GroupId, NodeId, PartitionNumber},
};

/// The kind of a machine that only tests have.
#[cfg(test)]
pub(super) const COUNTER: i32 = -1;

pub(super) struct Partition {
    pub(super) topic: String,
    pub(super) number: PartitionNumber,
    pub(super) raft_group: Group,
    machine: AnyMachine,
    stopped: watch::Sender<Stopped>,
}

/// The handle through which the broker's verbs use a state machine.
type AnyMachine = Box<dyn Any + Send + Sync>;

fn any((raft_group, machine): (Group, impl Any + Send + Sync)) -> (Group, AnyMachine) {
    (raft_group, Box::new(machine))
}

impl Partition {
    /// Opens the group `id` with the machine of its topic. If the group is new, `founders` found it.
    pub(super) async fn open(
        raft_groups: &Groups,
        (topic, number): (&Topic, PartitionNumber),
        id: GroupId,
        founders: &[NodeId],
        runtime: Handle,
    ) -> Result<Arc<Self>, OpenError> {
        let stopped = watch::Sender::default();
        // Every state machine is registered here.
        let (raft_group, machine) = match MachineKind::try_from(topic.machine) {
            Ok(MachineKind::Log | MachineKind::Unspecified) => {
                let opened = raft_groups.open_partition(id, founders).await?;
                let log = Log::new(Key::new(topic, number), opened, stopped.clone());
                any((log.raft_group.group().clone(), log))
            }
            Ok(MachineKind::Table) => {
                let table = raft_groups.open_table(id, founders).await?;
                let raft_group = table.group().clone();
                any((
                    raft_group,
                    Coordinator::start(table, raft_groups.node(), &runtime, stopped.subscribe()),
                ))
            }
            #[cfg(test)]
            _ if topic.machine == COUNTER => any(raft_groups.open_counter(id, founders).await?),
            Err(_) => return Err(OpenError::UnknownMachine(topic.machine)),
        };
        Ok(Arc::new(Self {
            topic: topic.name.clone(),
            number,
            raft_group,
            machine,
            stopped,
        }))
    }

    /// Its machine, if that has this type.
    pub(super) fn machine<M: Any>(&self) -> Option<&M> {
        self.machine.downcast_ref()
    }

    /// Its records. Fails if it has another machine.
    pub(super) fn log(&self) -> Result<&Arc<Log>, Error> {
        self.machine().ok_or_else(|| Error::own_topic("topic"))
    }

    /// Stops the group; readers and producers that wait are told.
    pub(super) async fn stop(&self) {
        self.stopped.send_replace(Stopped::Gone);
        self.raft_group.stop().await;
    }

    /// As [`Partition::stop`], where other nodes have the partition: whoever waits goes on there.
    pub(super) async fn move_away(&self) {
        self.stopped.send_replace(Stopped::Elsewhere);
        self.raft_group.stop().await;
    }
}
