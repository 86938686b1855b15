//! Where others reach this node: at the addresses that it is told to advertise, otherwise where it listens.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    time::Duration,
};

use tokio::{
    net::{UdpSocket, lookup_host},
    time::timeout,
};

use super::StartError;
use crate::config::{Config, peer_address};

/// How long a name server may take.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
/// The same where the node cannot start without the answer: a resolver asks its next server after 5 s.
const OWN_LOOKUP_TIMEOUT: Duration = Duration::from_secs(20);
/// Somewhere else: these are reserved for documentation, and nothing is sent.
const ELSEWHERE: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)),
    IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1)),
];

/// The addresses that a node tells others.
pub(super) struct Reach {
    /// For clients, as host:port.
    pub(super) client: String,
    /// For calls between nodes, as host:port; empty for a node that stays alone.
    pub(super) peer: String,
    /// For gossip, which carries no names.
    pub(super) gossip: IpAddr,
}

impl Reach {
    /// Of a node that listens for clients on `port`. Fails if the name for other nodes has no address.
    pub(super) async fn find(config: &Config, port: u16) -> Result<Self, StartError> {
        let own = address(config).await;
        let client = config
            .advertised_to_clients()
            .or(SocketAddr::new(own, port));
        if config.cluster_port == 0 {
            return Ok(Self {
                client,
                peer: String::new(),
                gossip: own,
            });
        }
        let cluster = config
            .advertised_to_nodes()
            .or(SocketAddr::new(own, config.cluster_port));
        let unresolved = |source| StartError::Unresolved {
            address: cluster.clone(),
            source,
        };
        let found = resolve(&cluster, OWN_LOOKUP_TIMEOUT)
            .await
            .map_err(unresolved)?;
        let gossip = gossip_ip(&found, own);
        let peer = cluster.parse().ok().and_then(|it| peer_address(&it));
        let peer = peer
            .ok_or_else(|| unresolved(io::ErrorKind::InvalidInput.into()))?
            .to_string();
        if !config.seeds.is_empty() && found.iter().all(|it| it.ip() != gossip) {
            tracing::warn!(address = cluster, %gossip, "the advertised address is loopback here: if it does not lead other nodes to this one, set --advertise-cluster-address");
        }
        if config.address.is_unspecified()
            || config.advertise_address.is_some()
            || config.advertise_cluster_address.is_some()
        {
            tracing::info!(client, peer, address = %gossip, "others reach this node at these addresses: set --advertise-address if they are wrong");
        }
        Ok(Self {
            client,
            peer,
            gossip,
        })
    }
}

/// Whether two addresses, each host:port, are known to lead to one port.
pub(super) async fn is_same(one: &str, other: &str) -> bool {
    let (one, other) = tokio::join!(resolve(one, LOOKUP_TIMEOUT), resolve(other, LOOKUP_TIMEOUT));
    matches!((one, other), (Ok(one), Ok(other)) if one.iter().any(|it| other.contains(it)))
}

async fn resolve(address: &str, patience: Duration) -> io::Result<Vec<SocketAddr>> {
    Ok(timeout(patience, lookup_host(address)).await??.collect())
}

/// Chooses among the addresses of the advertised name, for a node that would otherwise advertise `own`.
fn gossip_ip(found: &[SocketAddr], own: IpAddr) -> IpAddr {
    // Debian's /etc/hosts gives the machine's own name a loopback address, while other machines find the real one.
    let usable = found
        .iter()
        .map(SocketAddr::ip)
        .filter(|ip| own.is_loopback() || !ip.is_loopback());
    usable
        .min_by_key(|ip| (*ip != own, ip.is_ipv4() != own.is_ipv4(), *ip))
        .unwrap_or(own)
}

/// `--address`; if that stands for all addresses, the one that this machine reaches the first seed from, or anything else.
pub(super) async fn address(config: &Config) -> IpAddr {
    let bind = config.address;
    if !bind.is_unspecified() || config.cluster_port == 0 {
        return bind;
    }
    let mut targets = Vec::new();
    if let Some(seed) = config.seeds.first()
        && let Ok(found) = resolve(&seed.to_string(), LOOKUP_TIMEOUT).await
    {
        targets.extend(found);
    }
    targets.extend(ELSEWHERE.map(|ip| SocketAddr::new(ip, 9)));
    for target in targets {
        if let Some(ip) = source(bind, target).await {
            return ip;
        }
    }
    // There is no network but the machine's own.
    match bind {
        IpAddr::V4(_) => IpAddr::V4(Ipv4Addr::LOCALHOST),
        IpAddr::V6(_) => IpAddr::V6(Ipv6Addr::LOCALHOST),
    }
}

/// The address that packets to `target` would leave from.
async fn source(bind: IpAddr, target: SocketAddr) -> Option<IpAddr> {
    let socket = UdpSocket::bind((bind, 0)).await.ok()?;
    socket.connect(target).await.ok()?;
    let ip = socket.local_addr().ok()?.ip();
    (!ip.is_unspecified()).then_some(ip)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gossip_takes_the_address_of_a_name_that_others_can_reach() {
        let ip = |text: &str| text.parse::<IpAddr>().expect("an address");
        for (found, own, expected) in [
            ("192.0.2.1", "10.0.0.2", "192.0.2.1"),
            ("10.0.0.1 10.0.0.2", "10.0.0.2", "10.0.0.2"),
            ("192.0.2.1 2001:db8::1", "fd00::2", "2001:db8::1"),
            ("127.0.1.1", "10.0.0.2", "10.0.0.2"),
            ("::1 127.0.0.1", "127.0.0.2", "127.0.0.1"),
        ] {
            let found = Vec::from_iter(found.split(' ').map(|it| SocketAddr::new(ip(it), 7946)));
            assert_eq!(gossip_ip(&found, ip(own)), ip(expected), "{found:?}");
        }
    }

    #[tokio::test]
    async fn an_address_of_its_own_is_told_as_it_is() {
        let ip = IpAddr::from([127, 0, 0, 7]);
        let config = Config {
            address: ip,
            ..Config::of_cluster()
        };
        assert_eq!(address(&config).await, ip);
    }

    #[tokio::test]
    async fn all_addresses_become_the_one_that_leads_to_the_seed() {
        let config = Config {
            address: IpAddr::V4(Ipv4Addr::UNSPECIFIED),
            seeds: vec!["127.0.0.1:7946".parse().expect("an address")],
            ..Config::of_cluster()
        };
        assert!(address(&config).await.is_loopback());
        let config = Config {
            seeds: Vec::new(),
            ..config
        };
        assert!(!address(&config).await.is_unspecified());
    }
}
