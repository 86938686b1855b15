//! The names of nodes for text output: responses, and so JSON, have only their ids.

use kelda_client::Client;
use kelda_proto::v1::Node;
use kelda_server::types::{self, NodeId};

use crate::output::Output;

/// See [`types::NamedNode`] for the forms of a name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct NodeNames(types::NodeNames);

impl NodeNames {
    pub(super) fn of<'a>(nodes: impl IntoIterator<Item = &'a Node>) -> Self {
        Self(
            nodes
                .into_iter()
                .map(|it| (NodeId(it.id), it.name.clone()))
                .collect(),
        )
    }

    /// Asks the cluster. Without an answer the command shows ids, which is better than losing its result.
    pub(super) async fn fetch(client: &Client) -> Self {
        Self::of(&client.cluster().nodes().await.unwrap_or_default())
    }

    /// Asks the cluster only if the output shows names.
    pub(super) async fn for_output(client: &Client, output: Output) -> Self {
        match output {
            Output::Text => Self::fetch(client).await,
            Output::Json => Self::default(),
        }
    }

    pub(super) fn name(&self, id: u64) -> String {
        self.0.get(NodeId(id)).name
    }

    pub(super) fn name_or_none(&self, id: Option<u64>) -> String {
        id.map_or_else(|| "none".to_owned(), |id| self.name(id))
    }

    /// Separated by commas.
    pub(super) fn list(&self, ids: &[u64]) -> String {
        self.0.list(ids)
    }
}
