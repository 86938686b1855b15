//! Why a node did not start.

use std::io;

use super::Disowned;
use crate::{config, consensus::OpenError, membership, rpc, storage, telemetry::otlp};

/// Why a node did not start. Each is one line that names the flag to change.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The configuration.
    #[error(transparent)]
    Config(#[from] config::Error),
    /// The issuers of JWTs.
    #[error(transparent)]
    Issuer(#[from] kelda_jwt::ConfigError),
    /// The export to a collector.
    #[error(transparent)]
    Export(#[from] otlp::Error),
    /// The port.
    #[error(transparent)]
    Bind(#[from] rpc::BindError),
    /// The name that the node advertises to other nodes.
    #[error(
        "cannot resolve the advertised address {address}: {source}: set --advertise-cluster-address to an IP address, or to a name that this machine knows"
    )]
    Unresolved {
        /// As host:port.
        address: String,
        /// Why.
        source: io::Error,
    },
    /// Gossip.
    #[error(transparent)]
    Gossip(#[from] membership::StartError),
    /// The threads that serve.
    #[error(transparent)]
    Serve(#[from] rpc::StartError),
    /// Threads for the background.
    #[error("cannot start a thread: {0}: raise the resource limits of this process")]
    Thread(io::Error),
    /// The data directory.
    #[error(transparent)]
    Storage(#[from] storage::OpenError),
    /// The data directory is another node's.
    #[error(
        "data directory {path} belongs to node {owner}: use --node-id {owner} or another --data-dir. If it was never that node's, its kelda.marker is damaged"
    )]
    OtherNode {
        /// The directory.
        path: String,
        /// Whose it is.
        owner: String,
    },
    /// The data directory is another cluster's.
    #[error(
        "data directory {path} belongs to cluster {cluster}, as its kelda.marker says: use another --data-dir or leave out --cluster-id"
    )]
    OtherCluster {
        /// The directory.
        path: String,
        /// Which cluster's.
        cluster: String,
    },
    /// The marker contradicts the data beside it.
    #[error(
        "the file kelda.marker in {path} is damaged, or belongs to another --data-dir: {detail}. Put the right file back, or save the records with `kelda storage salvage`; see docs/run/recovery.md"
    )]
    WrongMarker {
        /// The directory.
        path: String,
        /// What differs.
        detail: String,
    },
    /// The data directory does not say whose its data are.
    #[error(
        "data directory {path} has data but no file kelda.marker: save its records with `kelda storage salvage`, or use another --data-dir; see docs/run/recovery.md"
    )]
    NoMarker {
        /// The directory.
        path: String,
    },
    /// The data directory was found to be of the past, or its node to be another.
    #[error("{0}")]
    Retired(String),
    /// The others do not take the node for the one that it says it is.
    #[error(transparent)]
    Disowned(#[from] Disowned),
    /// A group.
    #[error("{0}")]
    Group(OpenError),
    /// What this node has stored of the catalog.
    #[error("the catalog of this node is damaged ({0}): {advice}", advice = storage::RECOVERY)]
    CatalogDamaged(OpenError),
    /// The catalog.
    #[error("the catalog did not accept this node: {0}")]
    Catalog(String),
    /// The cluster does not want the node.
    #[error("the cluster did not accept this node: {0}")]
    Refused(String),
}

impl From<OpenError> for StartError {
    fn from(error: OpenError) -> Self {
        match error.damage() {
            Some(_) => Self::CatalogDamaged(error),
            None => Self::Group(error),
        }
    }
}
