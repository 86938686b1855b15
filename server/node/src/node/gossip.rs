//! The node's part in gossip: tells the others who it is, and looks for those that the catalog knows.

use std::{net::IpAddr, sync::Arc, time::Duration};

use futures::FutureExt as _;
use kelda_proto::internal::v1::catalog_command::RegisterNode;
use tokio::{runtime::Handle, sync::watch, time::sleep};
use tokio_util::task::AbortOnDropHandle;

use super::{
    StartError, cluster_keys,
    identity::{FOUNDER, Identity},
};
use crate::{
    broker::Liveness,
    config::{Config, cluster_address},
    membership::{self, Announcement, Founding, Membership, Thread},
    middleware::{Keys, Plain},
    peers::AddressBook,
    storage::Marker,
    telemetry::Metrics,
    types::NodeId,
};

/// How long a node is not ready any more before it says so: one that stops is not ready either, but says that it leaves.
const NOT_READY_AFTER: Duration = Duration::from_secs(1);

/// Gossip of a node; nothing for a node that is alone.
#[derive(Clone, Default)]
pub(super) struct Gossip(Option<Parts>);

#[derive(Clone)]
struct Parts {
    keys: Keys,
    _reloading: Option<Arc<AbortOnDropHandle<()>>>,
    membership: Arc<Thread>,
    announcement: Announcement,
}

impl Gossip {
    /// Starts it, if the node is not to be alone. `ip` is where others reach the node.
    pub(super) async fn start(
        config: &Config,
        ip: IpAddr,
        this: &RegisterNode,
        marker: Option<&Marker>,
        metrics: &Arc<Metrics>,
        (others, publisher): (&watch::Sender<Option<String>>, &Handle),
    ) -> Result<Self, StartError> {
        if config.cluster_port == 0 {
            return Ok(Self(None));
        }
        let founding = match (marker, config.bootstrap_expect) {
            (Some(_), _) | (_, 0) => None,
            (None, expect) => Some(Founding {
                expect: u32::try_from(expect).unwrap_or(u32::MAX),
                start: start_number()?,
                consent: 0,
            }),
        };
        let announcement = Announcement {
            cluster_id: marker.map_or_else(String::new, |it| it.cluster_id.clone()),
            node_id: marker.map_or(NodeId(0), |it| it.node_id),
            client_address: this.address.clone(),
            peer_address: this.peer_address.clone(),
            rack: this.rack.clone(),
            version: this.version.clone(),
            founding,
            // A new node is ready soon after it has joined, and could not say it before the next announcement is due.
            not_ready: marker.is_some(),
        };
        let gossip = membership::Config {
            others: others.clone(),
            ..config.gossip(ip)?
        };
        let keys = gossip.keys.clone();
        let reloading = config.cluster_key_path().map(|file| {
            let reloading = cluster_keys::follow(file, keys.clone(), Arc::clone(metrics));
            Arc::new(AbortOnDropHandle::new(publisher.spawn(reloading.boxed())))
        });
        let started = Thread::start(
            gossip,
            announcement.clone(),
            Arc::clone(metrics),
            publisher.clone(),
        );
        Ok(Self(Some(Parts {
            keys,
            _reloading: reloading,
            membership: Arc::new(started.await?),
            announcement,
        })))
    }

    /// The keys of the cluster: nobody gets in without one, by whatever port.
    pub(super) fn keys(&self) -> Keys {
        self.0
            .as_ref()
            .map(|parts| parts.keys.clone())
            .unwrap_or_default()
    }

    /// The others, and what this node told them first; nothing for a node that is alone.
    pub(super) fn parts(&self) -> Option<(&dyn Membership, &Announcement)> {
        let parts = self.0.as_ref()?;
        Some((parts.membership.as_ref(), &parts.announcement))
    }

    /// Tells the others that this node is in the cluster.
    pub(super) fn joined(&mut self, identity: &Identity) -> Result<(), StartError> {
        let Some(parts) = &mut self.0 else {
            return Ok(());
        };
        let own = &mut parts.announcement;
        own.cluster_id.clone_from(&identity.cluster_id);
        own.node_id = identity.node;
        own.founding = None;
        let told = parts.membership.announce(own.clone());
        told.map_err(|error| StartError::Gossip(membership::StartError::Announcement(error)))
    }

    /// Tells the others whether this node can serve, when that changes.
    pub(super) async fn tell_readiness(self, mut ready: watch::Receiver<bool>) {
        let Some(mut parts) = self.0 else { return };
        loop {
            parts.announcement.not_ready = !*ready.borrow_and_update();
            // It is not too long: the first announcement was measured with room for this.
            let _ = parts.membership.announce(parts.announcement.clone());
            if ready.changed().await.is_err() {
                return;
            }
            if !*ready.borrow() {
                sleep(NOT_READY_AFTER).await;
            }
        }
    }

    /// Who lives, as gossip has it.
    pub(super) fn liveness(&self) -> Liveness {
        self.0.as_ref().map(|parts| parts.membership.watch())
    }

    /// Looks for the nodes of `book`, as it changes: a node that comes back without seeds finds the others by it.
    pub(super) async fn follow(self, me: NodeId, mut book: watch::Receiver<AddressBook>) {
        let Some(parts) = self.0 else { return };
        let has_nodes = |book: &AddressBook| book.peer_addresses().next().is_some();
        if me != FOUNDER && !has_nodes(&book.borrow()) {
            let _joining = parts.keys.expect_plain(Plain::Joining);
            // If the node stops, the loop below ends too.
            let _ = book.wait_for(has_nodes).await;
        }
        loop {
            let now = book.borrow_and_update().clone();
            let others = now.peer_addresses().filter(|(node, _)| *node != me);
            let others = others.filter_map(|(_, address)| cluster_address(&address.parse().ok()?));
            parts
                .membership
                .seek(others.map(|it| it.to_string()).collect());
            if book.changed().await.is_err() {
                return;
            }
        }
    }

    /// Tells the others that this node leaves, and stops.
    pub(super) async fn leave(&self) {
        if let Some(parts) = &self.0 {
            parts.membership.leave().await;
        }
    }
}

/// Tells this start of the node from others. 0 stands for none.
pub(super) fn start_number() -> Result<u64, StartError> {
    let mut bytes = [0; 8];
    getrandom::fill(&mut bytes).map_err(|error| StartError::Catalog(error.to_string()))?;
    Ok(u64::from_le_bytes(bytes).max(1))
}
