//! The ports of a node.

use super::leases::{Leases, RAFT_ABOVE, cluster_ports, lease};

/// Ports of a node in a network of its own, where nobody else can take them.
const ALONE: (u16, u16) = (8080, 7966);

/// Ports of one node, its own until the last clone is dropped.
#[derive(Clone, Debug)]
pub struct Ports {
    pub client: u16,
    /// UDP and TCP; the Raft port is 1,000 above.
    pub cluster: Option<u16>,
    pub kafka: Option<u16>,
    leases: Leases,
}

impl Ports {
    /// Of a node that knows of no cluster.
    pub fn client() -> Self {
        let (client, leases) = lease(&[0]);
        Self {
            client,
            cluster: None,
            kafka: None,
            leases,
        }
    }

    /// Of a node of a cluster.
    pub fn cluster() -> Self {
        let (client, mut leases) = lease(&[0]);
        let (cluster, others) = cluster_ports(1);
        leases.extend(others);
        Self {
            client,
            cluster: Some(cluster),
            kafka: None,
            leases,
        }
    }

    /// Of the first of so many nodes with consecutive cluster ports, as `kelda dev --nodes` runs them.
    pub fn consecutive(count: u16) -> Self {
        let (cluster, leases) = cluster_ports(count);
        Self {
            client: 0,
            cluster: Some(cluster),
            kafka: None,
            leases,
        }
    }

    /// Of a node in a network of its own.
    pub fn alone() -> Self {
        Self {
            client: ALONE.0,
            cluster: Some(ALONE.1),
            kafka: None,
            leases: Vec::new(),
        }
    }

    /// The same with a port for Kafka's protocol.
    pub fn with_kafka(mut self) -> Self {
        let (kafka, leases) = lease(&[0]);
        self.kafka = Some(kafka);
        self.leases.extend(leases);
        self
    }

    /// Where other nodes send Raft's messages.
    pub fn raft(&self) -> Option<u16> {
        self.cluster.map(|port| port + RAFT_ABOVE)
    }
}
