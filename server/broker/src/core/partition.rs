//! A partition that runs on this node, whichever state machine it has. Routing, placement, moves and healing need no more.

use std::{any::Any, sync::Arc};

use kelda_consensus::Group;
use kelda_machine::catalog::Topic;
use kelda_types::PartitionNumber;
use tokio::sync::watch;

use super::{
    Error,
    log::{Log, Stopped},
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
pub(super) type AnyMachine = Box<dyn Any + Send + Sync>;

impl Partition {
    /// `stopped` is shared with the machine.
    pub(super) fn new(
        (topic, number): (&Topic, PartitionNumber),
        raft_group: Group,
        machine: AnyMachine,
        stopped: watch::Sender<Stopped>,
    ) -> Arc<Self> {
        Arc::new(Self {
            topic: topic.name.clone(),
            number,
            raft_group,
            machine,
            stopped,
        })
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
