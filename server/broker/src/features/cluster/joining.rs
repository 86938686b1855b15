//! Nodes that come, and changes of the catalog that other nodes ask for.

use std::time::Duration;

use bytes::Bytes;
use kelda_admission::FIRST_RELEASE;
use kelda_consensus::{self as consensus, CatalogGroup, ChangeError, Groups, peers};
use kelda_machine::catalog::{Node, validate_node};
use kelda_proto::internal::v1::{
    CatalogCommand, CatalogNode, ChangeCatalogResponse, HeartbeatRequest, JoinRequest,
    JoinResponse, catalog_command as command,
};
use kelda_telemetry::clock;
use kelda_types::NodeId;

/// How long a node may take to show that it lives.
const ALIVE_TIMEOUT: Duration = Duration::from_secs(1);

/// Registers joining nodes, and changes the catalog for other nodes.
pub struct Registrar {
    catalog: CatalogGroup,
    raft_groups: Groups,
}

impl Registrar {
    pub(crate) fn new(catalog: CatalogGroup, raft_groups: Groups) -> Self {
        Self {
            catalog,
            raft_groups,
        }
    }

    /// Takes a node into the cluster.
    pub async fn join(&self, asked: JoinRequest) -> JoinResponse {
        let cluster_id = self.catalog.view().cluster_id().to_owned();
        // The id of the cluster is for its members.
        let refuse = |refusal: String, try_again| JoinResponse {
            cluster_id: String::new(),
            node_id: 0,
            refusal,
            try_again,
        };
        if !asked.cluster_id.is_empty() && asked.cluster_id != cluster_id {
            return refuse(
                "the seeds belong to another cluster: correct --seeds or --cluster-id".to_owned(),
                false,
            );
        }
        let node = asked.node.unwrap_or_default();
        let register = command::RegisterNode {
            id: 0,
            name: node.name.clone(),
            address: node.address.clone(),
            version: node.version.clone(),
            peer_address: node.peer_address.clone(),
            rack: node.rack.clone(),
            token: node.token.clone(),
            protocol: node.protocol,
        };
        // The catalog would refuse it too, and could not say why.
        if let Err(mistake) = validate_node(&register) {
            return refuse(mistake.to_owned(), false);
        }
        if node.peer_address.is_empty() {
            return refuse(
                "a node cannot join without an address for other nodes: set --cluster-port"
                    .to_owned(),
                false,
            );
        }
        // Only that release names no protocol. It could never take part, and would keep the cluster's version from rising.
        if node.protocol == 0 {
            return refuse(format!("this node {FIRST_RELEASE}"), false);
        }
        if let Some(namesake) = self.living_namesake(&node).await {
            return refuse(
                format!(
                    "node #{} at {} is alive and has the name {:?}: choose another --node-id",
                    namesake.id, namesake.peer_address, namesake.name
                ),
                false,
            );
        }
        let command = CatalogCommand {
            time_ms: clock::now_ms(),
            command: Some(command::Command::RegisterNode(register)),
        };
        match self.catalog.change(&command).await {
            Ok(changed) => JoinResponse {
                cluster_id,
                node_id: changed.node.map_or(0, |node| node.0),
                refusal: String::new(),
                try_again: false,
            },
            Err(ChangeError::Rejected(rejection)) => refuse(rejection.to_string(), false),
            Err(error) => refuse(error.to_string(), true),
        }
    }

    /// A node that has the name of one that wants to join, and lives. One at the same address does not: the other has
    /// its port. Nor does one with the same token: it is this one, which died while it joined.
    async fn living_namesake(&self, new: &CatalogNode) -> Option<Node> {
        let catalog = self.catalog.view();
        let namesakes = catalog.nodes().filter(|node| {
            let is_new = !new.token.is_empty() && node.token == new.token;
            node.name == new.name && node.peer_address != new.peer_address && !is_new
        });
        for namesake in namesakes {
            if namesake.id == self.raft_groups.node() || self.lives(namesake.id).await {
                return Some(namesake.clone());
            }
        }
        None
    }

    async fn lives(&self, node: NodeId) -> bool {
        let Ok(channel) = self.raft_groups.peers().channel(node) else {
            return false;
        };
        let mut client = peers::client(channel);
        let response = client.heartbeat(HeartbeatRequest {});
        matches!(
            tokio::time::timeout(ALIVE_TIMEOUT, response).await,
            Ok(Ok(_))
        )
    }

    /// Changes the catalog for another node, if this one leads it.
    pub async fn change_catalog_here(&self, command: &Bytes) -> ChangeCatalogResponse {
        consensus::answer(match consensus::asked(command) {
            Ok(command) => self.catalog.change_here(&command).await,
            Err(unknown) => Err(unknown),
        })
    }
}
