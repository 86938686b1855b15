//! The addresses of nodes that old programs are told. None of them may lead to a port with today's contract.
//!
//! A node knows only its own legacy port. If all nodes have the same `--port`, each has a host of its own, and the operator
//! gives them the same `--legacy-port`: that number is nowhere a port with today's contract. Otherwise any number may be one.
//! Then the answering node names its own legacy port for all nodes, which works because any node takes any call.

use crate::call::Call;

/// See the module.
pub(crate) struct Addresses {
    /// The host that stands in for those of all nodes, unless they have the same port.
    own_host: Option<String>,
    /// Today's port of all nodes, if they have the same.
    common_port: Option<String>,
    legacy_port: u16,
}

impl Addresses {
    pub(crate) fn of(call: &Call) -> Self {
        let own = call.cluster.own_address();
        let own = own.as_deref().and_then(|own| own.rsplit_once(':'));
        let all = call.cluster.addresses();
        let is_common = |port: &&str| all.iter().all(|it| host_at(it, port).is_some());
        let common_port = own.map(|(_, port)| port).filter(is_common);
        Self {
            own_host: own.map(|(host, _)| host.to_owned()),
            common_port: common_port.map(str::to_owned),
            legacy_port: call.port,
        }
    }

    /// The address for old programs of the node that today's reach at `address`; empty if there is none.
    pub(crate) fn legacy(&self, address: &str) -> String {
        let host = self
            .common_port
            .as_ref()
            .and_then(|it| host_at(address, it));
        let host = host.or(self.own_host.as_deref());
        host.map_or_else(String::new, |host| format!("{host}:{}", self.legacy_port))
    }
}

/// The host of an address, if it has this port.
fn host_at<'a>(address: &'a str, port: &str) -> Option<&'a str> {
    address.strip_suffix(port)?.strip_suffix(':')
}
