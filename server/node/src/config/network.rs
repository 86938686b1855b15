//! Addresses to listen on, origins of web pages, and proxies.

use std::net::{IpAddr, Ipv4Addr};

use kelda_outbound::Proxies;

use super::{Config, Error, text::clean};
use crate::types::Address;

impl Config {
    /// The proxies of the process's variables with `--use-env-proxy`, and otherwise none.
    ///
    /// # Errors
    /// If a variable names no HTTP proxy.
    pub fn proxies(&self) -> Result<Proxies, Error> {
        Proxies::from_env(self.use_env_proxy).map_err(|error| Error(vec![error.to_string()]))
    }
}

/// Reads an IP address, with or without brackets, or `localhost`.
pub(super) fn ip(typed: &str) -> Result<IpAddr, String> {
    let text = clean(typed);
    if text.eq_ignore_ascii_case("localhost") {
        return Ok(Ipv4Addr::LOCALHOST.into());
    }
    let inner = text.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
    inner.unwrap_or(text).parse().map_err(|_| {
        let cause = match text.parse::<Address>() {
            Ok(_) => "give the port with --port",
            Err(_) => "other host names are not looked up",
        };
        format!("expected localhost or an IP address, such as 127.0.0.1 or ::1: {cause}")
    })
}

/// A URL with its scheme in lower case, or another text as it is.
pub(super) fn url(text: &str) -> String {
    let scheme = text.find("://").unwrap_or(0);
    let is_scheme = text[..scheme].bytes().all(|it| it.is_ascii_alphabetic());
    let (scheme, rest) = text.split_at(if is_scheme { scheme } else { 0 });
    scheme.to_ascii_lowercase() + rest
}

/// An origin as a browser sends it, of one as its address bar shows it.
pub(super) fn origin(typed: &str) -> String {
    let text = clean(typed).to_ascii_lowercase();
    let text = text.strip_suffix('/').unwrap_or(&text);
    let usual = if text.starts_with("https://") {
        ":443"
    } else {
        ":80"
    };
    text.strip_suffix(usual).unwrap_or(text).to_owned()
}
