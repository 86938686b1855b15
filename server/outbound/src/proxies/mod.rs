//! `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY`.
//!
//! hyper-util's matcher is not used: it misses `*.example.com` and `host:port` in `NO_PROXY`, and takes the end of a password with
//! an `@` for the host, which errors would then show.

use std::{fmt, net::IpAddr, sync::Arc};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use http::{HeaderValue, Uri, uri::Scheme};
use ipnet::IpNet;
use percent_encoding::percent_decode_str;
use rustls::{ClientConfig, RootCertStore};

use crate::tls;

/// They mean another machine to a proxy.
const LOOPBACK: &str = "localhost 127.0.0.0/8 ::1 0.0.0.0 ::";
/// The metadata services of clouds give credentials to the machine that asks.
const METADATA: &str = "169.254.0.0/16 fe80::/10 fd00:ec2::/32 fd20:ce::254 100.100.100.200 \
    metadata metadata.goog metadata.google.internal";
/// Chromium's entry of `NO_PROXY` that sends loopback through the proxy too.
const PROXY_LOOPBACK: &str = "<-loopback>";

/// Says which URLs go through which proxy. By default, none does.
#[derive(Clone, Debug, Default)]
pub struct Proxies(Arc<Rules>);

#[derive(Debug, Default)]
struct Rules {
    http: Option<Proxy>,
    https: Option<Proxy>,
    exceptions: Vec<Exception>,
}

/// It shows itself without its credentials.
#[derive(Debug)]
pub(crate) struct Proxy {
    pub(crate) url: Uri,
    pub(crate) credentials: Option<HeaderValue>,
    /// For the proxy itself, if its URL is `https`.
    pub(crate) tls: Arc<ClientConfig>,
    variable: String,
}

/// An entry of `NO_PROXY`.
#[derive(Debug)]
struct Exception {
    hosts: Hosts,
    port: Option<u16>,
}

#[derive(Debug)]
enum Hosts {
    All,
    Network(IpNet),
    /// With its subdomains.
    Domain(String),
}

/// The value is not repeated, since it may hold a password.
#[derive(Debug, thiserror::Error)]
#[error("--use-env-proxy: {0} must be an http or https URL, such as http://proxy.example.com:3128")]
pub struct InvalidProxy(String);

impl Proxies {
    /// Reads the variables of the process if `is_wanted`, which is `--use-env-proxy`. Blocks for an `https` proxy.
    ///
    /// # Errors
    /// If a variable names no HTTP proxy. Requests must not take the direct route in silence then.
    pub fn from_env(is_wanted: bool) -> Result<Self, InvalidProxy> {
        let look_up = |name: &str| Some(std::env::var_os(name)?.to_string_lossy().into_owned());
        Self::read(|name| look_up(name).filter(|_| is_wanted))
    }

    /// As [`Proxies::from_env`], with other variables.
    ///
    /// # Errors
    /// If a variable names no HTTP proxy.
    pub fn read(look_up: impl Fn(&str) -> Option<String>) -> Result<Self, InvalidProxy> {
        let variable = |upper: &str| {
            let names = [upper.to_owned(), upper.to_lowercase()];
            names.into_iter().find_map(|name| {
                let text = look_up(&name)?.trim().to_owned();
                (!text.is_empty()).then_some((name, text))
            })
        };
        let proxy = |upper| {
            let parse = |(name, text): (String, String)| {
                Proxy::parse(&name, &text).ok_or(InvalidProxy(name))
            };
            variable(upper).map(parse).transpose()
        };
        let (_, named) = variable("NO_PROXY").unwrap_or_default();
        let loopback = (!named.contains(PROXY_LOOPBACK)).then_some(LOOPBACK);
        let lists = [METADATA, &named].into_iter().chain(loopback);
        let entries = lists.flat_map(|it| it.split(',').flat_map(str::split_whitespace));
        Ok(Self(Arc::new(Rules {
            http: proxy("HTTP_PROXY")?,
            https: proxy("HTTPS_PROXY")?,
            exceptions: entries.map(Exception::parse).collect(),
        })))
    }

    /// The end of a message about a request to this URL: " through the proxy …", or nothing.
    pub fn via(&self, url: &Uri) -> String {
        let named = self.of(url).map(|it| format!(" through the proxy {it}"));
        named.unwrap_or_default()
    }

    /// Goes by the text of the host, since only the proxy may be able to resolve it.
    pub(crate) fn of(&self, url: &Uri) -> Option<&Proxy> {
        let proxy = match url.scheme() == Some(&Scheme::HTTPS) {
            true => self.0.https.as_ref()?,
            false => self.0.http.as_ref()?,
        };
        let (host, port) = (plain_host(url.host()?), port(url));
        let is_direct = self.0.exceptions.iter().any(|it| it.covers(&host, port));
        (!is_direct).then_some(proxy)
    }
}

impl Proxy {
    fn parse(variable: &str, text: &str) -> Option<Self> {
        let (scheme, rest) = text.split_once("://").unwrap_or(("http", text));
        let roots = match scheme.to_ascii_lowercase().as_str() {
            "http" => RootCertStore::empty(),
            "https" => tls::system_roots(),
            _ => return None,
        };
        let (user, address) = rest.rsplit_once('@').unwrap_or(("", rest));
        let url: Uri = format!("{scheme}://{address}").parse().ok()?;
        // `Uri` takes any text for a port.
        let (host, authority) = (url.host()?, url.authority()?);
        if host.is_empty() || (authority != host && url.port().is_none()) {
            return None;
        }
        Some(Self {
            url,
            credentials: (!user.is_empty()).then(|| basic(user)),
            tls: Arc::new(tls::of_roots(roots)),
            variable: variable.to_owned(),
        })
    }
}

impl fmt::Display for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let host = self.url.host().unwrap_or_default();
        write!(f, "{host}:{} of {}", port(&self.url), self.variable)
    }
}

impl Exception {
    fn parse(entry: &str) -> Self {
        let with_port = entry.rsplit_once(':').and_then(|(host, port)| {
            let is_whole = host.ends_with(']') || !host.contains(':');
            Some((host, Some(port.parse().ok().filter(|_| is_whole)?)))
        });
        let (host, port) = with_port.unwrap_or((entry, None));
        let host = plain_host(host);
        let address = |_| host.parse::<IpAddr>().map(IpNet::from);
        let hosts = match host.parse().or_else(address) {
            Ok(network) => Hosts::Network(network),
            Err(_) if host == "*" => Hosts::All,
            Err(_) => Hosts::Domain(host.trim_start_matches(['*', '.']).to_owned()),
        };
        Self { hosts, port }
    }

    fn covers(&self, host: &str, port: u16) -> bool {
        let address = host.parse::<IpAddr>().map(|it| it.to_canonical());
        let has_host = match (&self.hosts, address) {
            (Hosts::All, _) => true,
            (Hosts::Network(network), Ok(address)) => network.contains(&address),
            (Hosts::Domain(domain), Err(_)) => host
                .strip_suffix(domain.as_str())
                .is_some_and(|rest| rest.is_empty() || rest.ends_with('.')),
            _ => false,
        };
        has_host && self.port.is_none_or(|it| it == port)
    }
}

pub(crate) fn port(url: &Uri) -> u16 {
    let is_tls = url.scheme() == Some(&Scheme::HTTPS);
    url.port_u16().unwrap_or(if is_tls { 443 } else { 80 })
}

fn plain_host(host: &str) -> String {
    let host = host.trim_matches(['[', ']']).trim_end_matches('.');
    host.to_ascii_lowercase()
}

/// The header for the `user:password` of a URL.
fn basic(user: &str) -> HeaderValue {
    let mut pair = Vec::from_iter(percent_decode_str(user));
    if !user.contains(':') {
        pair.push(b':');
    }
    let header = HeaderValue::try_from(format!("Basic {}", STANDARD.encode(pair)));
    let mut header = header.expect("Base64 is printable");
    header.set_sensitive(true);
    header
}

#[cfg(test)]
mod tests;
