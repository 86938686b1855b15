//! Nodes as people know them. Ids follow the order of joining, so `node3` may have the id 2.

use std::{collections::BTreeMap, fmt};

use crate::NodeId;

/// The names of the nodes of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeNames(BTreeMap<NodeId, String>);

/// A node in a message. It prints as its name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedNode {
    /// For programs.
    pub id: NodeId,
    /// `node3`; `node3#2` while a dead node and its replacement share a name; `#2` if the name is unknown.
    pub name: String,
}

impl NodeNames {
    /// The node with this id, under a name that no other has.
    pub fn get(&self, id: NodeId) -> NamedNode {
        let name = match self.0.get(&id) {
            Some(name) if self.0.values().filter(|it| *it == name).count() == 1 => name.clone(),
            Some(name) => format!("{name}#{id}"),
            None => format!("#{id}"),
        };
        NamedNode { id, name }
    }

    /// The names of several nodes, separated by commas.
    pub fn list(&self, ids: &[u64]) -> String {
        Vec::from_iter(ids.iter().map(|id| self.get(NodeId(*id)).name)).join(",")
    }
}

impl FromIterator<(NodeId, String)> for NodeNames {
    fn from_iter<I: IntoIterator<Item = (NodeId, String)>>(nodes: I) -> Self {
        Self(nodes.into_iter().collect())
    }
}

impl fmt::Display for NamedNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_id_is_shown_only_where_the_name_does_not_tell_the_node() {
        let nodes = [(1, "a"), (2, "b"), (4, "a")];
        let names = NodeNames::from_iter(nodes.map(|(id, name)| (NodeId(id), name.to_owned())));
        assert_eq!(names.list(&[1, 2, 3, 4]), "a#1,b,#3,a#4");
    }
}
