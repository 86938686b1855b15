//! Where something listens.

use std::{fmt, net::Ipv6Addr, str::FromStr};

/// Longest name of a host.
const HOST_BYTES_MAX: usize = 253;

/// A host and a port: `node2:7946`, `10.0.0.2:7946`, `[::1]:7946`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Address {
    /// With the brackets of an IPv6 address.
    host: String,
    port: u16,
}

/// The text is no address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected host:port, such as node2:7946 or [::1]:7946")]
pub struct NotAnAddress;

impl Address {
    /// The same host with a port that is so much higher, or lower.
    pub fn neighbour(&self, offset: i16) -> Option<Self> {
        let port = self.port.checked_add_signed(offset)?;
        (port != 0).then(|| Self {
            host: self.host.clone(),
            port,
        })
    }
}

impl FromStr for Address {
    type Err = NotAnAddress;

    fn from_str(text: &str) -> Result<Self, NotAnAddress> {
        let (host, port) = text.rsplit_once(':').ok_or(NotAnAddress)?;
        let port = port.parse().map_err(|_| NotAnAddress)?;
        if port == 0 || !is_host(host) {
            return Err(NotAnAddress);
        }
        Ok(Self {
            host: host.to_owned(),
            port,
        })
    }
}

fn is_host(host: &str) -> bool {
    let is_name = |name: &str| {
        let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        (1..=HOST_BYTES_MAX).contains(&name.len()) && name.bytes().all(allowed)
    };
    let Some(ip) = host.strip_prefix('[').and_then(|it| it.strip_suffix(']')) else {
        return is_name(host);
    };
    // An address that only one network knows has its interface behind.
    let (ip, interface) = ip.split_once('%').unwrap_or((ip, "eth0"));
    ip.parse::<Ipv6Addr>().is_ok() && is_name(interface)
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_written_as_it_was_read_and_all_else_is_refused() {
        for text in [
            "node-2.a_b:1",
            "10.0.0.2:65535",
            "[::1]:7946",
            "[fe80::1%eth0]:1",
        ] {
            let address: Result<Address, _> = text.parse();
            assert_eq!(address.map(|it| it.to_string()).as_deref(), Ok(text));
        }
        for text in [
            "",
            "a",
            ":1",
            "a:",
            "a:0",
            "a:65536",
            "::1:7946",
            "[::1]",
            "[a]:1",
            "[::1:1",
            "a b:1",
            "http://a:1",
            "a/b:1",
            "a\u{1b}:1",
        ] {
            assert_eq!(text.parse::<Address>(), Err(NotAnAddress), "{text:?}");
        }
    }
}
