//! The hosts of a certificate, as people type them.

use std::{net::IpAddr, num::NonZeroU16, str::FromStr};

use rustls::pki_types::DnsName;

/// In every certificate, for commands on a node's own machine and through tunnels.
const LOOPBACK: [&str; 3] = ["localhost", "127.0.0.1", "::1"];
const PORT_DEFAULT: u16 = 8080;

/// A name or an IP address, which may have been part of an address or a URL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Host {
    /// As a certificate has it.
    pub(super) name: String,
    pub(super) port: u16,
}

impl Host {
    /// Its address for `--server`. A wildcard has none.
    pub(super) fn server(&self) -> Option<String> {
        let Self { name, port } = self;
        match name {
            _ if name.starts_with('*') => None,
            _ if name.contains(':') => Some(format!("[{name}]:{port}")),
            _ => Some(format!("{name}:{port}")),
        }
    }
}

impl FromStr for Host {
    type Err = &'static str;

    fn from_str(typed: &str) -> Result<Self, Self::Err> {
        let text = typed.split_once("://").map_or(typed, |(_, rest)| rest);
        // The first or the last bracket of a list of IPv6 addresses may have been taken for that of the list.
        let text = text
            .trim_end_matches('/')
            .trim_start_matches('[')
            .trim_end_matches(']');
        let (name, port) = match text.rsplit_once(':') {
            Some((name, port)) if text.parse::<IpAddr>().is_err() => {
                let port: NonZeroU16 = port
                    .parse()
                    .map_err(|_| "expected a host, or host:port with a port from 1 to 65535")?;
                (name.trim_end_matches(']'), port.get())
            }
            _ => (text, PORT_DEFAULT),
        };
        let name = name.strip_suffix('.').unwrap_or(name);
        let name = match name.parse::<IpAddr>() {
            Ok(ip) if ip.is_unspecified() => {
                return Err(
                    "a node listens on this address, but no client connects to it: give the names that clients use",
                );
            }
            Ok(ip) => ip.to_string(),
            Err(_) => dns_name(name)?,
        };
        Ok(Self { name, port })
    }
}

fn dns_name(name: &str) -> Result<String, &'static str> {
    if !name.is_ascii() {
        return Err("write an international name in its ASCII form, with xn--");
    }
    let domain = name.strip_prefix("*.");
    if domain.is_some_and(|it| !it.contains('.')) {
        return Err(
            "clients accept a wildcard only before two or more labels, as in *.example.com",
        );
    }
    DnsName::try_from(domain.unwrap_or(name))
        .map(|_| name.to_ascii_lowercase())
        .map_err(|_| "expected names or IP addresses, separated by commas, such as kelda1.example.com,10.0.0.5")
}

/// The names of a certificate, each once.
pub(super) fn names(kept: &[String], added: &[Host]) -> Vec<String> {
    let given = kept.iter().chain(added.iter().map(|it| &it.name)).cloned();
    distinct(given.chain(LOOPBACK.map(str::to_owned)))
}

pub(super) fn distinct(all: impl Iterator<Item = String>) -> Vec<String> {
    let mut seen = std::collections::BTreeSet::new();
    all.filter(|it| seen.insert(it.clone())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_may_be_part_of_an_address_or_a_url() {
        for (typed, name, server) in [
            (
                "Node-1.Example.",
                "node-1.example",
                Some("node-1.example:8080"),
            ),
            ("https://a:9000/", "a", Some("a:9000")),
            ("10.0.0.5:1", "10.0.0.5", Some("10.0.0.5:1")),
            ("FD00:0::1", "fd00::1", Some("[fd00::1]:8080")),
            ("[fd00::1]", "fd00::1", Some("[fd00::1]:8080")),
            ("[fd00::1]:9", "fd00::1", Some("[fd00::1]:9")),
            ("*.kelda.svc", "*.kelda.svc", None),
        ] {
            let host: Host = typed.parse().expect(typed);
            assert_eq!(
                (host.name.as_str(), host.server().as_deref()),
                (name, server)
            );
        }
    }

    #[test]
    fn a_host_that_no_client_would_accept_is_refused() {
        for typed in [
            "",
            "0.0.0.0",
            "::",
            "a b",
            "a:0",
            "a..b",
            "*",
            "*.a",
            "a.*.b",
            "10.0.0.0/8",
            "10.0.0.256",
            "bücher.example",
        ] {
            assert!(typed.parse::<Host>().is_err(), "{typed}");
        }
    }
}
