//! The nodes that Kafka's clients can call.

use std::collections::{BTreeMap, HashMap};

use kelda_proto::partitioner::murmur2;
use kelda_types::NodeId;

use crate::Call;

/// A broker, as a client sees it.
#[derive(Clone, Debug)]
pub(crate) struct BrokerAddress {
    pub(crate) id: i32,
    /// An IPv6 address has no brackets.
    pub(crate) host: String,
    pub(crate) port: i32,
    pub(crate) rack: Option<String>,
}

/// The live nodes that have a Kafka port. Nodes behind one address are one broker, since librdkafka hangs otherwise.
pub(crate) struct Brokers {
    /// Never empty, since it has this node.
    all: Vec<BrokerAddress>,
    /// The index in `all` of each of these nodes.
    indexes: HashMap<NodeId, usize>,
    /// The index of the broker for requests that no node serves better than another.
    default: usize,
    /// The index of this node's broker.
    own: usize,
}

impl Brokers {
    pub(crate) fn of(call: &Call) -> Self {
        let (catalog, status) = (call.port.broker.catalog().view(), call.port.broker.status());
        let (me, is_ready) = (status.node_id(), status.is_ready());
        let mut addresses: BTreeMap<NodeId, &str> = catalog
            .nodes()
            .filter(|it| !it.kafka_address.is_empty())
            .map(|it| (it.id, it.kafka_address.as_str()))
            .collect();
        // The catalog may not have it yet.
        addresses.insert(me, &call.port.config.advertised_address);
        let (mut all, mut indexes, mut by_address) = (Vec::new(), HashMap::new(), HashMap::new());
        for (node, address) in addresses {
            // A shared address keeps the id of its first node, also while that one is down.
            let (first, index) = by_address.entry(address).or_insert((node, None));
            // A node that is cut off must name the silent ones, or its clients could never leave it.
            if is_ready && status.is_lost(node) {
                continue;
            }
            let index = *index.get_or_insert_with(|| {
                let rack = catalog.node(*first).map_or("", |it| &it.rack);
                all.push(BrokerAddress::new(*first, address, rack));
                all.len() - 1
            });
            indexes.insert(node, index);
        }
        let own = indexes[&me];
        let default = (own + usize::from(!is_ready)) % all.len();
        Self {
            all,
            indexes,
            default,
            own,
        }
    }

    /// The broker of a node, or another one that forwards to it.
    pub(crate) fn serving(&self, preferred: Option<NodeId>) -> &BrokerAddress {
        // All nodes choose the same substitute, so that a producer's batches stay on one connection.
        let substitute = |node: NodeId| node.0 as usize % self.all.len();
        let index = |node| {
            self.indexes
                .get(&node)
                .copied()
                .unwrap_or_else(|| substitute(node))
        };
        &self.all[preferred.map_or(self.default, index)]
    }

    /// A broker that all nodes choose for this name, and that changes only if it goes or a broker comes.
    pub(crate) fn steady_for(&self, name: &str) -> &BrokerAddress {
        let rank = |it: &&BrokerAddress| murmur2(format!("{}:{name}", it.id).as_bytes());
        let is_ready = self.default == self.own;
        let chosen = self.all.iter().max_by_key(rank).filter(|_| is_ready);
        chosen.unwrap_or(&self.all[self.default])
    }

    pub(super) fn into_own_first(mut self) -> impl Iterator<Item = BrokerAddress> {
        self.all.rotate_left(self.own);
        self.into_all()
    }

    pub(super) fn into_all(self) -> impl Iterator<Item = BrokerAddress> {
        self.all.into_iter()
    }
}

impl BrokerAddress {
    /// The node's settings and the catalog have checked the address.
    fn new(node: NodeId, address: &str, rack: &str) -> Self {
        let (host, port) = address.rsplit_once(':').unwrap_or_default();
        Self {
            id: broker_id(node),
            host: host.trim_matches(['[', ']']).to_owned(),
            port: port.parse().unwrap_or_default(),
            rack: (!rack.is_empty()).then(|| rack.to_owned()),
        }
    }
}

/// Node ids count the joins of a cluster, so they fit.
pub(super) fn broker_id(node: NodeId) -> i32 {
    i32::try_from(node.0).unwrap_or(i32::MAX)
}
