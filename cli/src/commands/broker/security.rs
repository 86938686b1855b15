//! How clients reach a broker that has just started: what its greeting says about security, and a client of its own.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    path::Path,
};

use kelda_client::{Client, Options};
use kelda_server::config::{
    AuthMode, Config, TlsMode,
    secrets::{ADMIN_TOKEN, CA},
};

use crate::{
    client::{DEFAULT_SERVER, Security, contexts::Context},
    failure::Failure,
    output::shell_word,
};

/// How the commands of a greeting reach the nodes.
pub(super) struct Access {
    pub(super) scheme: &'static str,
    /// Flags of `kelda`, each after a space.
    pub(super) flags: String,
    /// The start of the command, with its flags.
    pub(super) grpcurl: String,
    /// Flags of kcat, each after a space.
    pub(super) kcat: String,
}

/// The administrator of the nodes in this process.
pub(super) struct OwnClient(Security);

impl OwnClient {
    /// Fails if the secrets directory lacks a file for that.
    pub(super) fn of(config: &Config) -> Result<Self, Failure> {
        let directory = config.secrets.clone().unwrap_or_default();
        let security = Security::of(&Context {
            ca_file: (config.tls_mode() != TlsMode::Off).then(|| directory.join(CA)),
            token_file: (config.auth_mode() != AuthMode::Off).then(|| directory.join(ADMIN_TOKEN)),
            ..Context::default()
        })?;
        let checked = security.check(&[]);
        checked.map_err(|it| it.context("--apply needs the files of kelda init"))?;
        Ok(Self(security))
    }

    pub(super) async fn connect(&self, addresses: &[SocketAddr]) -> Result<Client, Failure> {
        let reachable = |address: &SocketAddr| {
            let host = match address.ip() {
                IpAddr::V4(Ipv4Addr::UNSPECIFIED) => Ipv4Addr::LOCALHOST.into(),
                IpAddr::V6(Ipv6Addr::UNSPECIFIED) => Ipv6Addr::LOCALHOST.into(),
                host => host,
            };
            SocketAddr::new(host, address.port()).to_string()
        };
        let options = Options {
            servers: addresses.iter().map(reachable).collect(),
            tls: self.0.tls.clone(),
            token: self.0.token.clone(),
            spread: false,
            ..Options::default()
        };
        Ok(Client::connect(options).await?)
    }
}

/// Nothing if it is all off.
pub(super) fn summary(config: &Config) -> Option<String> {
    let (tls, peer_tls, auth) = (
        config.tls_mode(),
        config.peer_tls_mode(),
        config.auth_mode(),
    );
    if (tls, peer_tls, auth) == (TlsMode::Off, TlsMode::Off, AuthMode::Off) {
        return None;
    }
    let name = |mode| match mode {
        TlsMode::Off => "off",
        TlsMode::Optional => "optional",
        TlsMode::Required => "required",
    };
    let peers = match config.cluster_port {
        0 => String::new(),
        _ => format!(", TLS between nodes {}", name(peer_tls)),
    };
    let auth = match auth {
        AuthMode::Off => "off",
        AuthMode::Report => "only reported, not enforced",
        AuthMode::Enforce => "enforced",
    };
    Some(format!(
        "TLS for clients {}{peers}, authentication and grants {auth}",
        name(tls)
    ))
}

fn kcat_flags(config: &Config, ca: &Path, token: &Path) -> String {
    let trust = format!("-X ssl.ca.location={}", shell_word(ca));
    let login = format!(
        "-X sasl.mechanism=PLAIN -X sasl.username=admin -X sasl.password=\"$(cat {})\"",
        shell_word(token)
    );
    match (config.tls_mode(), config.auth_mode()) {
        (TlsMode::Off, AuthMode::Off) => String::new(),
        (TlsMode::Off, _) => format!(" -X security.protocol=SASL_PLAINTEXT {login}"),
        (_, AuthMode::Off) => format!(" -X security.protocol=SSL {trust}"),
        _ => format!(" -X security.protocol=SASL_SSL {trust} {login}"),
    }
}

impl Access {
    /// `context_for` gives the context that a command with these values of `--server` would use.
    pub(super) fn of(
        config: &Config,
        addresses: &[SocketAddr],
        context_for: impl FnOnce(&[String]) -> Option<Context>,
    ) -> Self {
        let all = Vec::from_iter(addresses.iter().map(ToString::to_string));
        let servers = if all == [DEFAULT_SERVER] {
            &[][..]
        } else {
            &all
        };
        let context = context_for(servers);
        let has_tls = config.tls_mode() != TlsMode::Off;
        let directory = config
            .secrets
            .as_deref()
            .and_then(|it| it.canonicalize().ok());
        let [ca, token] =
            [CA, ADMIN_TOKEN].map(|it| directory.as_deref().unwrap_or(Path::new("")).join(it));
        let (mut own, mut grpcurl) = (String::new(), "grpcurl -plaintext".to_owned());
        if context.is_some() {
            own.push_str(" --context none");
        }
        if has_tls {
            own += &format!(" --ca-file {}", shell_word(&ca));
            grpcurl = format!("grpcurl -cacert {}", shell_word(&ca));
        }
        if config.auth_mode() != AuthMode::Off {
            own += &format!(" --token-file {}", shell_word(&token));
            grpcurl = format!(
                "TOKEN=$(cat {}) {grpcurl} -expand-headers -H 'authorization: Bearer ${{TOKEN}}'",
                shell_word(&token)
            );
        }
        let kcat = kcat_flags(config, &ca, &token);
        let first = servers.first().map_or(DEFAULT_SERVER, String::as_str);
        if has_tls && context.is_some_and(|it| it.ca_file == Some(ca) && it.has(first)) {
            own.clear();
        }
        Self {
            scheme: if has_tls { "https" } else { "http" },
            flags: match servers {
                [] => own,
                _ => format!(" --server {}{own}", servers.join(",")),
            },
            grpcurl,
            kcat,
        }
    }
}
