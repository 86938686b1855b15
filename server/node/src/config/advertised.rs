//! The addresses that a node tells others, where they differ from those that it listens on.

use std::{
    net::{IpAddr, SocketAddr},
    str::FromStr,
};

use super::{Config, network, text::clean};
use crate::types::Address;

/// `host:port`, `host` or `:port`. A part that is left out is that of the listener.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Advertised {
    /// A name in lower case, or an IP address; one of IPv6 in brackets.
    pub host: Option<String>,
    /// Never 0.
    pub port: Option<u16>,
}

/// Why a text cannot be advertised.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidAdvertised {
    /// It is no address.
    #[error("expected host:port, host or :port, such as node2.example.com:9080 or [::1]:9080")]
    Malformed,
    /// It stands for all addresses.
    #[error("nobody can connect to {0}: give a host name or an address that leads to this node")]
    Unspecified(IpAddr),
}

impl Advertised {
    /// As `host:port`, with the missing parts from `listener`.
    pub fn or(&self, listener: SocketAddr) -> String {
        let port = self.port.unwrap_or(listener.port());
        match &self.host {
            Some(host) => format!("{host}:{port}"),
            None => SocketAddr::new(listener.ip(), port).to_string(),
        }
    }
}

impl FromStr for Advertised {
    type Err = InvalidAdvertised;

    fn from_str(typed: &str) -> Result<Self, Self::Err> {
        let text = clean(typed);
        // The colons of an IPv6 address begin no port.
        let split = text.rsplit_once(':').filter(|_| network::ip(text).is_err());
        let Some((name, port)) = split else {
            return Ok(Self {
                host: Some(host(text)?),
                port: None,
            });
        };
        let Ok(port @ 1..) = port.parse::<u16>() else {
            return Err(InvalidAdvertised::Malformed);
        };
        Ok(Self {
            host: (!name.is_empty()).then(|| host(name)).transpose()?,
            port: Some(port),
        })
    }
}

impl Config {
    /// Where clients are told to find this node.
    pub fn advertised_to_clients(&self) -> Advertised {
        self.advertise_address.clone().unwrap_or_default()
    }

    /// Where other nodes are told to find the gossip of this one.
    pub fn advertised_to_nodes(&self) -> Advertised {
        let given = self.advertise_cluster_address.clone().unwrap_or_default();
        Advertised {
            host: given.host.or(self.advertised_to_clients().host),
            port: given.port,
        }
    }
}

fn host(text: &str) -> Result<String, InvalidAdvertised> {
    // A resolver would take a lone port, or an address that lacks a part, for some IP address.
    let is_number = text.chars().all(|it| it.is_ascii_digit() || it == '.');
    let inner = text.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
    match inner.unwrap_or(text).parse::<IpAddr>() {
        Ok(ip) if ip.is_unspecified() => Err(InvalidAdvertised::Unspecified(ip)),
        Ok(IpAddr::V4(ip)) => Ok(ip.to_string()),
        Ok(IpAddr::V6(ip)) => Ok(format!("[{ip}]")),
        Err(_) if is_number || format!("{text}:1").parse::<Address>().is_err() => {
            Err(InvalidAdvertised::Malformed)
        }
        Err(_) => Ok(text.to_ascii_lowercase()),
    }
}
