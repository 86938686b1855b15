//! The version of the protocol that the cluster speaks: see [`protocol`].

use kelda_proto::internal::v1::CatalogCommand;
use kelda_proto::internal::v1::catalog_command::RaiseProtocol;

use super::{Catalog, Change, Rejection};
use crate::protocol::{self, FIRST, PROTOCOL};

impl Catalog {
    /// Version of the protocol that the cluster speaks.
    pub fn protocol(&self) -> u32 {
        self.protocol
    }

    /// Checks that all nodes understand a command.
    ///
    /// # Errors
    /// [`Rejection::ProtocolTooNew`] if one may not.
    pub fn check_protocol(&self, command: &CatalogCommand) -> Result<(), Rejection> {
        protocol::check(command, self.protocol)
            .map_err(|protocol| Rejection::ProtocolTooNew { protocol })
    }

    /// A later version of the protocol that all nodes know, this one too.
    pub fn next_protocol(&self) -> Option<u32> {
        let known = self.nodes.values().map(|node| node.protocol);
        let known = known.min()?.min(PROTOCOL);
        (known > self.protocol).then_some(known)
    }

    pub(super) fn raise(&mut self, raise: &RaiseProtocol) -> Result<Change, Rejection> {
        let protocol = raise.protocol;
        if protocol <= self.protocol {
            return Ok(Change::Unchanged);
        }
        if self.nodes.values().any(|node| node.protocol < protocol) {
            return Err(Rejection::ProtocolTooNew { protocol });
        }
        // Each node may remember other ones of those that were not stored.
        self.deletions = self.stored_deletions();
        self.protocol = protocol;
        Ok(Change::ProtocolRaised)
    }

    /// Checks that a node understands the others.
    pub(super) fn check_node_protocol(&self, known: u32) -> Result<(), Rejection> {
        let protocol = self.protocol;
        if known.max(FIRST) < protocol {
            return Err(Rejection::NodeTooOld { protocol });
        }
        Ok(())
    }
}
