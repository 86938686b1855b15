//! Finds the node of a configuration, if it runs.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use kelda_client::Token;
use kelda_server::config::{
    Config, TlsMode,
    secrets::{ADMIN_TOKEN, CA},
};

use super::{
    certificates,
    cluster::{Contact, contact},
    finding::{Check, Finding},
    secrets,
};
use crate::{
    client::{ClientOptions, Security, token},
    failure::Exit,
    page,
};

pub(super) enum OwnNode {
    Absent,
    Running(Box<Contact>),
    /// A node is on the port, but does not tell this user its name. The finding stands for those about ports.
    Closed(Finding),
}

/// Also judges the certificate that it presents.
pub(super) async fn find(config: &Config, options: &ClientOptions) -> (OwnNode, Option<Finding>) {
    let ip = match config.address {
        IpAddr::V4(ip) if ip.is_unspecified() => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(ip) if ip.is_unspecified() => Ipv6Addr::LOCALHOST.into(),
        ip => ip,
    };
    let address = SocketAddr::new(ip, config.port).to_string();
    let (security, timeout) = (security(config, options, &address), options.timeout);
    let is_live = async || {
        let page = page::get(&address, "/health/live", &Security::default(), timeout).await;
        page.is_ok_and(|it| it.status().is_success())
    };
    let node = match contact(&address, &security, false, timeout).await {
        Ok(it)
            if it
                .reading
                .status
                .node
                .as_ref()
                .is_some_and(|it| it.name == config.node_id) =>
        {
            OwnNode::Running(Box::new(it))
        }
        Err(failure) if failure.exit() != Exit::Unreachable && is_live().await => {
            OwnNode::Closed(Check("ports").skipped(format!(
                "a node is running on port {}, but cannot be asked: {failure}",
                config.port
            )))
        }
        _ => return (OwnNode::Absent, None),
    };
    (
        node,
        certificates::presented(&address, &security, timeout).await,
    )
}

/// The user's flags, and the node's own files where those say nothing.
fn security(config: &Config, options: &ClientOptions, address: &str) -> Security {
    // Credentials for the nodes of --server may be those of another cluster.
    let is_for_it =
        !options.names_a_cluster() || options.options().servers.iter().any(|it| it == address);
    let mut security = if is_for_it {
        options.target.security.clone()
    } else {
        Security::default()
    };
    if config.tls_mode() == TlsMode::Off {
        return security;
    }
    let tls = security.tls.get_or_insert_default();
    tls.ca_file = tls.ca_file.take().or_else(|| secrets::file(config, CA));
    // Its certificate may lack the address that it listens on.
    let own_name = || {
        Some(
            config
                .check_certificates()
                .ok()?
                .first()?
                .hosts
                .first()?
                .replace('*', "node"),
        )
    };
    tls.server_name = tls.server_name.take().or_else(own_name);
    if tls.identity.is_none() && security.token.is_none() {
        let own = secrets::file(config, ADMIN_TOKEN).map(Token::File);
        security.token = own.filter(|it| token::text(it).is_ok());
    }
    security
}
