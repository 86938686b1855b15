//! Where the nodes are.

use std::{collections::BTreeMap, sync::Arc};

use kelda_types::{NodeId, NodeNames};

/// Where each node is, as the catalog and gossip have it. Clones share it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AddressBook {
    addresses: Arc<BTreeMap<NodeId, Addresses>>,
    names: Arc<NodeNames>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Addresses {
    client: String,
    raft: String,
}

impl AddressBook {
    /// A book of nodes with their addresses, host:port, for clients and for nodes. Of two of one node the last counts; an address for
    /// clients may be empty.
    pub fn new(nodes: impl IntoIterator<Item = (NodeId, String, String)>) -> Self {
        let nodes = nodes.into_iter();
        let entries = nodes.map(|(node, client, raft)| (node, Addresses { client, raft }));
        Self {
            addresses: Arc::new(entries.collect()),
            names: Arc::default(),
        }
    }

    /// The same with the names of the nodes.
    #[must_use]
    pub fn with_names(mut self, names: NodeNames) -> Self {
        self.names = Arc::new(names);
        self
    }

    /// The names of the nodes, for messages.
    pub fn names(&self) -> &NodeNames {
        &self.names
    }

    /// Where other nodes reach a node.
    pub fn peer_address(&self, node: NodeId) -> Option<&str> {
        self.addresses.get(&node).map(|entry| entry.raft.as_str())
    }

    /// Where other nodes reach each of them.
    pub fn peer_addresses(&self) -> impl Iterator<Item = (NodeId, &str)> {
        self.addresses
            .iter()
            .map(|(node, entry)| (*node, entry.raft.as_str()))
    }

    /// Where clients reach a node.
    pub fn client_address(&self, node: NodeId) -> Option<&str> {
        let entry = self.addresses.get(&node)?;
        (!entry.client.is_empty()).then_some(entry.client.as_str())
    }
}
